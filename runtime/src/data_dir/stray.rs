//! Detects the syntax of a shell or an env file in the path of a new data directory.
//!
//! `docker run --env-file` keeps quotes and comments, and only a shell expands `~` and `$HOME`.
//! Such a path is valid, so a member would start empty in a directory outside its volume.

use std::path::Path;

use ring_core::ConfigError;

/// Refuses a path that does not exist yet, and is probably not what its author meant.
pub fn check_path(path: &Path) -> Result<(), ConfigError> {
    let text = path.to_string_lossy();
    let Some(problem) = problem_of(&text, |dir| Path::new(dir).exists()) else { return Ok(()) };
    let problem = format!(
        "the path {problem}. Correct it; if the name is intended, put `./` before it, or create \
         the directory first: {text:?}"
    );
    Err(ConfigError { field: "data", problem })
}

fn problem_of(path: &str, exists: impl Fn(&str) -> bool) -> Option<&'static str> {
    if exists(path) {
        return None;
    }
    if path.contains(['\r', '\n']) {
        return Some("includes a line ending");
    }
    // An earlier mistake may have created the first directory, so these hold even if it exists.
    if path.trim_start().starts_with(['"', '\'', '`', '“', '‘']) {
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

fn problem_of_name(name: &str) -> Option<&'static str> {
    let is_variable = name.starts_with('$')
        || ["${", "$(", "{{"].iter().any(|open| name.contains(open))
        || (name.len() > 2 && name.starts_with('%') && name.ends_with('%'));
    Some(if is_variable {
        "includes a variable that was not expanded"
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

#[cfg(test)]
mod tests {
    use super::*;

    const STRAY: [(&str, &str); 13] = [
        ("\"/var/lib/ring\"", "quotes"),
        ("'/var/lib/ring' # the volume", "quotes"),
        ("~/ring", "`~`"),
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
