//! Warnings about procs.

use ring_core::shard::topic::id::Offset;

/// Describes a disabled proc, with the command that resumes it.
#[must_use]
pub fn explain_disabled(topic: &str, name: &str) -> String {
    format!(
        "proc {name:?} of topic {topic:?} is disabled and delivers no records. `ring topic procs \
         {}` shows its last error: fix the cause, then run `ring topic resume {}`",
        argument(topic),
        argument(name)
    )
}

/// Describes a starting offset that is ignored because the proc already exists.
#[must_use]
pub fn explain_ignored_offset(name: &str, offset: Offset) -> String {
    format!(
        "proc {name:?} exists and keeps its position, so the offset {offset} is ignored: to start \
         there, first run `ring topic destroy {}`",
        argument(name)
    )
}

/// Logs a warning. The command and the drop-in modules recognize the `tracing` target, and show
/// these lines by default.
pub(crate) fn warn(text: &str) {
    tracing::warn!(target: "libring::procs", "{text}");
}

/// Quotes a name for use as the last argument of a shell command.
fn argument(name: &str) -> String {
    let end_of_flags = if name.starts_with('-') { "-- " } else { "" };
    if name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.:/".contains(c)) {
        return format!("{end_of_flags}{name}");
    }
    format!("{end_of_flags}'{}'", name.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_can_be_pasted_into_a_shell() {
        let names = ["mail__in", "~1f", "it's $HOME", "-x"];
        assert_eq!(names.map(argument), ["mail__in", "'~1f'", r"'it'\''s $HOME'", "-- -x"]);
    }
}
