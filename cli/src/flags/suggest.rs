//! Suggests the closest known name for a misspelled key or limit.

use strsim::levenshtein;

/// The word that was most likely meant.
pub(crate) fn nearest<'a>(word: &str, words: &[&'a str]) -> Option<&'a str> {
    let own = words.iter().map(|word| (*word, *word));
    let others = OTHER_WORDS.iter().copied();
    let known = others.chain(own).map(|(known, meant)| (levenshtein(word, known), meant));
    let (distance, nearest) = known.min_by_key(|(distance, _)| *distance)?;
    (distance * 3 <= word.chars().count().max(3)).then_some(nearest)
}

/// Key names of other programs, each with its equivalent here.
const OTHER_WORDS: [(&str, &str); 12] = [
    ("accept-secret", "accept-secret-file"),
    ("address", "listen"),
    ("bind", "listen"),
    ("cluster-name", "cluster"),
    ("data-dir", "data"),
    ("dir", "data"),
    ("nodes", "member"),
    ("peers", "member"),
    ("replicas", "replication"),
    ("secret", "secret-file"),
    ("seeds", "join"),
    ("tls", "keys"),
];
