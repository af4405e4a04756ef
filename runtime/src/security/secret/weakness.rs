//! Recognizes a secret that anyone could type.
//!
//! All nodes usually share such a mistake, so nothing else would reveal it. Each rule is narrow
//! enough that the output of a generator, with or without symbols, practically never matches it.

use std::fmt;

use super::QUOTES;

/// Why a secret can be guessed. `Display` shows nothing of the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Weakness {
    Variable,
    Path,
    Short,
    Placeholder,
}

impl Weakness {
    pub(super) fn of(bytes: &[u8]) -> Option<Self> {
        let text = str::from_utf8(bytes).unwrap_or_default().trim().trim_matches(QUOTES);
        let first_name = text.split('/').next().unwrap_or(text);
        if is_variable(text) || is_variable(first_name) {
            Some(Self::Variable)
        } else if is_path(text) {
            Some(Self::Path)
        } else if bytes.len() < BYTES_MIN {
            Some(Self::Short)
        } else if is_placeholder(text) || bytes.iter().all(|byte| *byte == bytes[0]) {
            Some(Self::Placeholder)
        } else if without_variable(text).is_some_and(|rest| rest < BYTES_MIN) {
            Some(Self::Variable)
        } else {
            None
        }
    }
}

impl fmt::Display for Weakness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable => f.write_str("looks like a variable that was not expanded"),
            Self::Path => f.write_str(
                "looks like the path of a file instead of its contents, which `--secret-file` and \
                 `--accept-secret-file` read",
            ),
            Self::Short => write!(f, "shorter than {BYTES_MIN} bytes, so it can be guessed"),
            Self::Placeholder => f.write_str("looks like a placeholder"),
        }
    }
}

/// Whether a whole text is a reference in the syntax of a shell, of Kubernetes or of a template.
fn is_variable(text: &str) -> bool {
    let inside = |open, close| text.strip_prefix(open)?.strip_suffix(close);
    BRACKETS.iter().any(|&(open, close)| inside(open, close).is_some())
        || text.strip_prefix('$').is_some_and(is_name)
        || inside("%", "%").is_some_and(is_name)
        || inside("<", ">").is_some_and(|words| is_name(&words.replace([' ', '-', '.'], "_")))
}

/// The length of a text without the reference that it contains, if it contains one.
fn without_variable(text: &str) -> Option<usize> {
    BRACKETS.iter().find_map(|&(open, close)| {
        let (before, rest) = text.split_once(open)?;
        let (name, after) = rest.split_once(close)?;
        is_name(&name.replace([' ', '.'], "_")).then_some(before.len() + after.len())
    })
}

/// Random text mixes digits and both cases, and names rarely do.
fn is_name(text: &str) -> bool {
    let classes = [u8::is_ascii_digit, u8::is_ascii_lowercase, u8::is_ascii_uppercase];
    text.len() >= 3
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        && !classes.iter().all(|class| text.as_bytes().iter().any(class))
}

/// Base64 may begin with a slash too, but has upper case, and no dot, hyphen or underscore.
fn is_path(text: &str) -> bool {
    let is_plain = text.chars().all(|c| c.is_alphanumeric() || "/._-~ ".contains(c));
    let is_base64 =
        text.contains(|c: char| c.is_ascii_uppercase()) && !text.contains(['.', '-', '_']);
    let has_start = |starts: &[&str]| starts.iter().any(|start| text.starts_with(start));
    has_start(&ROOTS)
        || (is_plain && has_start(&["./", "../", "~/"]))
        || (is_plain && text.starts_with('/') && !is_base64)
        || (is_plain && text.contains('/') && !text.contains(char::is_uppercase))
        || [".secret", ".key", ".txt", ".pem", ".env"].iter().any(|end| text.ends_with(end))
}

/// Whether a text has placeholder words, and too few other characters. A word may contain
/// separators, as in `CHANGE_ME`.
fn is_placeholder(text: &str) -> bool {
    let letters = text.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_ascii_lowercase();
    let in_words: usize =
        PLACEHOLDERS.iter().map(|word| letters.matches(word).count() * word.len()).sum();
    in_words > 0 && text.len() < in_words + BYTES_MIN
}

const BYTES_MIN: usize = 16;
const BRACKETS: [(&str, &str); 3] = [("${", "}"), ("$(", ")"), ("{{", "}}")];
/// Beginnings that make a path of any text.
const ROOTS: [&str; 10] =
    ["/run/", "/etc/", "/var/", "/mnt/", "/opt/", "/srv/", "/tmp/", "/home/", "/Users/", "file:/"];
/// Parts of placeholders that are not short. None is likely to occur in random text.
const PLACEHOLDERS: [&str; 9] = [
    "secret",
    "password",
    "changeme",
    "replace",
    "placeholder",
    "example",
    "undefined",
    // JavaScript's `[object Promise]`, and a command that no shell has run.
    "object",
    "opensslrand",
];

#[cfg(test)]
mod tests {
    use super::*;

    const RANDOM: &str = "3f9c0b7e5a1d48c2b6e0f7a9d3c15e84";

    fn assert_all(expected: Option<Weakness>, texts: &[&str]) {
        for text in texts {
            assert_eq!(Weakness::of(text.as_bytes()), expected, "{text}");
        }
    }

    #[test]
    fn a_secret_needs_16_bytes() {
        assert_all(Some(Weakness::Short), &["a", "none", "false", "undefined", &RANDOM[..15]]);
        assert_all(None, &[&RANDOM[..16]]);
        let binary: Vec<u8> = (200..216).collect();
        assert_eq!(Weakness::of(&binary), None);
        assert_eq!(Weakness::of(&binary[1..]), Some(Weakness::Short));
    }

    #[test]
    fn unexpanded_variables_are_weak() {
        let whole = ["${OLD}", "$PREVIOUS_RING_TOKEN", "$(RING_SECRET)", "{{ .Values.old }}"];
        let others = ["'${OLD}'", "<the previous value>", "%OLD%", "${OLD:-}", "$(cat /run/key)"];
        let parts = ["$CREDENTIALS_DIRECTORY/cluster-token", "production-${CLUSTER_TOKEN}"];
        for texts in [&whole[..], &others, &parts] {
            assert_all(Some(Weakness::Variable), texts);
        }
    }

    #[test]
    fn paths_are_weak() {
        let absolute = ["/run/secrets/ring", "/run/credentials/Ring", "/keys/ring/cluster"];
        let others = ["./old", "~/ring/cluster-token", "old.secret", "file:///keys/ring/cluster"];
        assert_all(Some(Weakness::Path), &absolute);
        assert_all(Some(Weakness::Path), &others);
        assert_all(Some(Weakness::Path), &["keys/production/ring-token"]);
    }

    #[test]
    fn a_placeholder_word_counts_unless_16_other_characters_remain() {
        let words = ["CHANGE_ME_BEFORE_USE", "your-old-secret-here", "an example value"];
        let others = ["xxxxxxxxxxxxxxxx", "[object Promise]", "`openssl rand -hex 32`"];
        assert_all(Some(Weakness::Placeholder), &words);
        assert_all(Some(Weakness::Placeholder), &others);
        assert_all(Some(Weakness::Placeholder), &[&format!("secret{}", &RANDOM[..15])]);
        assert_all(None, &[&format!("secret{}", &RANDOM[..16]), &format!("shop-secret-{RANDOM}")]);
        assert_eq!(Weakness::of(&[0xff; 32]), Some(Weakness::Placeholder));
    }

    #[test]
    fn generated_text_may_begin_like_a_path_or_a_variable() {
        let paths = ["/k3Jd+9aQ/0xLm2Zr7VbTg==", "/k3Jd9aQ0xLm2Zr7VbTg", "/k3J-d9a!Q#0xLm2Zr7"];
        let variables = ["$k3Jd9aQ0xLm2Zr7VbTg", "%k3J!d9aQ#0xLm2Zr7%", "<k3J!d9aQ#0xLm2Zr7>"];
        assert_all(None, &paths);
        assert_all(None, &variables);
    }
}
