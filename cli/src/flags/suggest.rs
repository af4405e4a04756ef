//! Suggests the closest known name for a misspelled key or limit.

/// The word that was most likely meant.
pub(crate) fn nearest<'a>(word: &str, words: &[&'a str]) -> Option<&'a str> {
    let own = words.iter().map(|word| (*word, *word));
    let others = OTHER_WORDS.iter().copied();
    let known = others.chain(own).map(|(known, meant)| (distance(word, known), meant));
    let (distance, nearest) = known.min_by_key(|(distance, _)| *distance)?;
    (distance * 3 <= word.chars().count().max(3)).then_some(nearest)
}

/// The edit distance between two words.
fn distance(one: &str, other: &str) -> usize {
    let other: Vec<char> = other.chars().collect();
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for (place, letter) in one.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], place + 1);
        for (column, there) in other.iter().enumerate() {
            let replaced = diagonal + usize::from(*there != letter);
            diagonal = row[column + 1];
            row[column + 1] = replaced.min(diagonal + 1).min(row[column] + 1);
        }
    }
    row[other.len()]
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
