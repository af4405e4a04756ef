//! Tests that this machine cannot run. A skip is never silent.

use std::env;
use std::fs::OpenOptions;
use std::io::Write;

/// Records a skip and returns true, unless this system is Linux.
#[must_use]
pub fn skip_unless_linux(test: &str, needs: &str) -> bool {
    let is_skipped = !cfg!(target_os = "linux");
    if is_skipped {
        skip(test, &format!("needs Linux, for {needs}"));
    }
    is_skipped
}

/// Prints that a test is skipped and why. Also appends the message to the file that `RING_SKIPS`
/// names, so that a full test run can count the skips.
pub fn skip(test: &str, why: &str) {
    eprintln!("SKIPPED {test}: {why}");
    if let Some(path) = env::var_os("RING_SKIPS") {
        let file = OpenOptions::new().create(true).append(true).open(path);
        let written = file.and_then(|mut file| writeln!(file, "{test}: {why}"));
        written.expect("RING_SKIPS names a file that can be written");
    }
}
