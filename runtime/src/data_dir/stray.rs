//! Detects the syntax of a shell or an env file in the path of a new data directory.
//!
//! `docker run --env-file` keeps quotes and comments, and only a shell expands `~` and `$HOME`.
//! Such a path is valid, so a member would start empty in a directory outside its volume.

use std::path::Path;

use ring_core::ConfigError;

use crate::logger::is_hidden;
use crate::security::QUOTES;

/// Refuses a path that does not exist yet, and is probably not what its author meant.
pub fn check_path(path: &Path) -> Result<(), ConfigError> {
    let text = path.to_string_lossy();
    // A URL may have a secret, so it is not quoted.
    if text.split_once('/').is_some_and(is_url) && !path.exists() {
        let problem =
            "expected a path, not a URL: give only the directory, and set `shared`".into();
        return Err(ConfigError { field: "data", problem });
    }
    let Some(problem) = problem_of(&text, |dir| Path::new(dir).exists()) else { return Ok(()) };
    let problem = format!(
        "the path {problem}. Correct it; if the name is intended, put `./` before it, or create \
         the directory first: {text:?}"
    );
    Err(ConfigError { field: "data", problem })
}

/// Whether the parts before and after the first slash are those of a URL.
fn is_url((head, rest): (&str, &str)) -> bool {
    head.ends_with(':') && rest.starts_with('/')
}

fn problem_of(path: &str, exists: impl Fn(&str) -> bool) -> Option<&'static str> {
    if exists(path) {
        return None;
    }
    if path.contains(['\r', '\n']) {
        return Some("includes a line ending");
    }
    // An earlier mistake may have created the first directory, so these hold even if it exists.
    if path.trim_start().starts_with(QUOTES) {
        return Some("includes its quotes");
    }
    if path == "~" || path.starts_with("~/") {
        return Some("begins with a `~` that no shell has expanded");
    }
    let (mut start, mut previous) = (0, "");
    path.split('/').find_map(|name| {
        let is_intended = previous == "." || exists(&path[..start + name.len()]);
        (start, previous) = (start + name.len() + 1, name);
        problem_of_name(name).filter(|_| !is_intended)
    })
}

/// Describes the stray syntax in one name of a path.
pub(crate) fn problem_of_name(name: &str) -> Option<&'static str> {
    let is_variable = name.starts_with('$')
        || name.split('$').skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_uppercase()))
        || ["${", "$(", "{{"].iter().any(|open| name.contains(open))
        || (name.len() > 2 && name.starts_with('%') && name.ends_with('%'));
    Some(if is_variable {
        "includes a variable that was not expanded"
    } else if name == "~" {
        "includes a `~` that no shell has expanded"
    } else if name.starts_with(QUOTES) || name.ends_with(QUOTES) {
        "includes quotes"
    } else if has_invisible(name) {
        "includes an invisible character, such as a zero-width space"
    } else if ["undefined", "None", "[object Object]"].contains(&name) {
        "includes the text of a missing value"
    } else if name.trim() != name {
        "has a name that begins or ends with a blank"
    } else if name.contains(" #") || name.contains("\t#") {
        "includes a comment"
    } else {
        return None;
    })
}

/// Some scripts and emoji need the two joiners between their characters.
fn has_invisible(name: &str) -> bool {
    let is_joiner = |c: char| matches!(c, '\u{200c}' | '\u{200d}');
    let is_invisible = |c: char| INVISIBLE.contains(&c) || (is_hidden(c) && !c.is_control());
    name.starts_with(is_joiner)
        || name.ends_with(is_joiner)
        || name.contains(|c: char| is_invisible(c) && !is_joiner(c))
}

/// Characters without width that pasted text often has, and that are no white space in Unicode.
pub(crate) const INVISIBLE: [char; 8] =
    ['\u{ad}', '\u{200b}', '\u{200c}', '\u{200d}', '\u{200e}', '\u{200f}', '\u{2060}', '\u{feff}'];

#[cfg(test)]
mod tests {
    use super::*;

    const STRAY: [(&str, &str); 17] = [
        ("\"/var/lib/ring\"", "quotes"),
        ("'/var/lib/ring' # the volume", "quotes"),
        ("~/ring", "`~`"),
        ("/app/~/ring", "`~`"),
        ("/var/lib/ring\"", "quotes"),
        ("/var/lib/ring\u{200b}", "invisible"),
        ("/var/lib/ring-$STAGE", "variable"),
        ("$HOME/ring", "variable"),
        ("/var/lib/${NAME}", "variable"),
        ("/var/lib/ring-$(POD_NAME)", "variable"),
        ("./data/{{ name }}", "variable"),
        ("%APPDATA%/ring", "variable"),
        ("undefined/ring", "missing value"),
        (" /var/lib/ring", "blank"),
        ("/var/lib/ring\r", "line ending"),
        ("./ring\n", "line ending"),
        ("/var/lib/ring # the volume", "comment"),
    ];

    #[test]
    fn only_the_syntax_of_shells_and_env_files_is_a_problem() {
        for (path, expected) in STRAY {
            assert!(
                problem_of(path, |_| false).is_some_and(|it| it.contains(expected)),
                "{path:?}"
            );
        }
        for path in ["data", "/home/o'brien/my data", "ring~", "/srv/c#", "/mnt/c$/ring"] {
            assert_eq!(problem_of(path, |_| false), None, "{path:?}");
        }
    }

    #[test]
    fn a_url_is_refused_without_being_quoted() {
        let error = check_path(Path::new("libring://:hidden@/var/lib/ring")).unwrap_err();
        assert!(error.problem.contains("not a URL") && !error.problem.contains("hidden"));
    }

    #[test]
    fn a_name_is_intended_if_it_exists_or_follows_a_dot() {
        for (path, _) in STRAY {
            assert_eq!(problem_of(path, |dir| dir == path), None, "{path:?}");
        }
        assert_eq!(problem_of("/mnt/$disk/ring", |dir| dir == "/mnt/$disk"), None);
        for path in ["./~", "./\"ring\"", "./$HOME/ring", "/var/lib/./${NAME}"] {
            assert_eq!(problem_of(path, |_| false), None, "{path:?}");
        }
    }
}
