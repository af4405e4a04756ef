//! The lines that a run prints, and their units.

use std::io::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(crate) fn print(line: &str) {
    writeln!(std::io::stdout(), "{line}").expect("stdout can be written");
}

/// Prints a line with the time of day.
pub(crate) fn note(line: &str) {
    print(&format!("{} {line}", time_of_day()));
}

/// The time in UTC, which the members' log output also uses.
pub(crate) fn time_of_day() -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    format!("{:02}:{:02}:{:02}", now / 3600 % 24, now / 60 % 60, now % 60)
}

pub(crate) fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}
