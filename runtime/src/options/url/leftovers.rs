//! Recognizes what typing, pasting or an env file has left in a URL.
//!
//! Such a URL is often valid, and would start an empty member beside the intended one. The checks
//! read the text as it is written, so percent-encoding marks a character as intended.

use super::{Disk, FORMS, Found, SCHEME, misplaced_secret, query, unescape};
use crate::data_dir::stray::{INVISIBLE, problem_of_name};
use crate::options::address::parse_address;
use crate::security::QUOTES;

/// Explains why a text does not begin with the scheme.
pub(super) fn explain_start(text: &str) -> String {
    let before = text.split_once(SCHEME).map(|(before, _)| before);
    let cause = match before {
        Some(before) if before.contains('=') => "give only the value, without NAME=",
        _ if text.trim_start_matches('\\').starts_with(QUOTES) => "remove the quotes around it",
        _ if text.starts_with(INVISIBLE) => "remove the invisible character at its start",
        _ if text.starts_with(['$', '%', '{']) => "it is a variable that was not expanded",
        Some(_) => "remove the text before libring://",
        None => return format!("expected {FORMS}"),
    };
    format!("{cause}; expected {FORMS}")
}

/// Decodes the directory of a URL. Refuses a leftover in any of its names that does not exist yet.
pub(super) fn directory(written: &str, disk: Disk<'_>) -> Result<String, String> {
    let whole = unescape(written)?;
    if disk(&whole) != Found::Nothing {
        return Ok(whole);
    }
    if written.starts_with("/./") || written.starts_with("/../") {
        return Err(format!("the directory cannot be relative; expected {FORMS}"));
    }
    let (mut path, mut previous) = (String::new(), "");
    for name in written.split('/').skip(1) {
        let (is_first, decoded) = (path.is_empty(), unescape(name)?);
        path.push('/');
        if previous != "." && disk(&format!("{path}{decoded}")) == Found::Nothing {
            check_name(name, is_first)?;
            // A node sees only the decoded path, in which `./` marks a name as intended.
            if problem_of_name(&decoded).is_some() {
                path.push_str("./");
            }
        }
        path.push_str(&decoded);
        previous = name;
    }
    Ok(path)
}

fn check_name(name: &str, is_first: bool) -> Result<(), String> {
    if name.split_once(':').is_some_and(|(_, rest)| rest.contains('@')) {
        return Err(misplaced_secret());
    }
    let is_address = is_first && name.split(',').all(|it| parse_address(it).is_ok());
    let ends_sentence = name.ends_with('.') && !matches!(name, "." | "..");
    let leftover = find(name)
        .or(is_address.then_some("is an address, which follows only two slashes"))
        .or(ends_sentence.then_some(PUNCTUATION));
    leftover.map_or(Ok(()), |leftover| Err(format!("the new directory {leftover}; {REMEDY}")))
}

/// Describes the leftover in a name of a directory, or in a value.
pub(super) fn find(written: &str) -> Option<&'static str> {
    let is_unopened = |(open, close)| written.ends_with(close) && !written.contains(open);
    if written.contains('&') || has_option(written) {
        Some("includes an option: one ? begins the options, and & separates them")
    } else if let Some(problem) = problem_of_name(written) {
        Some(problem)
    } else if written.split('%').skip(1).any(|rest| !begins_with_hex(rest)) {
        Some("includes a % that encodes nothing, such as a specifier that systemd has not expanded")
    } else if written.ends_with([',', ':', '\\', '>']) || BRACKETS.into_iter().any(is_unopened) {
        Some(PUNCTUATION)
    } else {
        None
    }
}

/// Whether a text has the name of an option before an equals sign.
fn has_option(text: &str) -> bool {
    text.match_indices('=').any(|(at, _)| {
        let is_separator = |c: char| !c.is_alphanumeric() && c != '_' && c != '.';
        let name = text[..at].rsplit(is_separator).next().unwrap_or_default();
        name == "secret" || query::find(name).is_some()
    })
}

fn begins_with_hex(text: &str) -> bool {
    text.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
}

pub(super) const REMEDY: &str = "correct the URL, or percent-encode a character that is intended";
const PUNCTUATION: &str = "ends with a comma or other punctuation";
const BRACKETS: [(char, char); 3] = [('(', ')'), ('[', ']'), ('{', '}')];
