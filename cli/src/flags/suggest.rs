//! Suggests the closest known name for a misspelled key or limit.

use strsim::osa_distance;

/// The word that was most likely meant.
pub(crate) fn nearest<'a>(word: &str, words: &[&'a str]) -> Option<&'a str> {
    let (distance, nearest) = closest(word, words)?;
    (distance * 3 <= word.chars().count().max(3)).then_some(nearest)
}

/// Whether `word` differs by at most one typing error from a known name.
pub(crate) fn is_evident(word: &str, words: &[&str]) -> bool {
    closest(word, words).is_some_and(|(distance, _)| distance <= 1)
}

fn closest<'a>(word: &str, words: &[&'a str]) -> Option<(usize, &'a str)> {
    let own = words.iter().map(|word| (*word, *word));
    let others = OTHER_WORDS.iter().copied().filter(|(_, meant)| words.contains(meant));
    let known = own.chain(others).map(|(known, meant)| (osa_distance(word, known), meant));
    known.min_by_key(|(distance, _)| *distance)
}

/// Key names of other programs, each with its equivalent here.
const OTHER_WORDS: [(&str, &str); 19] = [
    ("accept-secret", "accept-secret-file"),
    ("address", "listen"),
    ("bind", "listen"),
    ("cluster-name", "cluster"),
    ("config-file", "config"),
    ("config-path", "config"),
    ("data-dir", "data"),
    ("data-path", "data"),
    ("dir", "data"),
    ("join-addr", "join"),
    ("join-address", "join"),
    ("keys-dir", "keys"),
    ("nodes", "member"),
    ("peers", "member"),
    ("replicas", "replication"),
    ("secret", "secret-file"),
    ("secret-path", "secret-file"),
    ("seeds", "join"),
    ("tls", "keys"),
];
