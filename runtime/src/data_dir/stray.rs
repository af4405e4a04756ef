//! Detects the syntax of a shell or an env file in the path of a new data directory.
//!
//! `docker run --env-file` keeps quotes and comments, and only a shell expands `~` and `$HOME`.
//! Such a path is valid, so a member would start empty in a directory outside its volume.

use std::path::Path;

/// Warns if `path` does not exist yet, and is probably not what its author meant.
pub(super) fn warn(path: &Path) {
    let Some(problem) = problem_of(&path.to_string_lossy()).filter(|_| !path.exists()) else {
        return;
    };
    let dir = std::path::absolute(path).unwrap_or_else(|_| path.into());
    tracing::warn!(?dir, "creating a data directory whose path {problem}: check the setting");
}

fn problem_of(path: &str) -> Option<&'static str> {
    let is_variable = |name: &str| name.starts_with('$');
    Some(if path.trim_start().starts_with(['"', '\'']) {
        "includes its quotes"
    } else if path == "~" || path.starts_with("~/") {
        "begins with a `~` that no shell has expanded"
    } else if path.split('/').any(is_variable) {
        "includes a variable that no shell has expanded"
    } else if path.trim() != path {
        "begins or ends with a blank or a line ending"
    } else if path.contains(" #") || path.contains("\t#") {
        "includes a comment"
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_syntax_of_shells_and_env_files_is_a_problem() {
        for (path, expected) in [
            ("\"/var/lib/ring\"", "quotes"),
            ("'/var/lib/ring' # the volume", "quotes"),
            ("~/ring", "`~`"),
            ("$HOME/ring", "variable"),
            ("/var/lib/${NAME}", "variable"),
            (" /var/lib/ring", "blank"),
            ("/var/lib/ring\r", "line ending"),
            ("/var/lib/ring # the volume", "comment"),
        ] {
            assert!(problem_of(path).is_some_and(|it| it.contains(expected)), "{path:?}");
        }
        for path in ["data", "/home/o'brien/my data", "./~", "ring~", "/srv/c#", "/mnt/c$/ring"] {
            assert_eq!(problem_of(path), None, "{path:?}");
        }
    }
}
