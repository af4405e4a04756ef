//! Explains why a script that exists cannot be found.
//!
//! The kernel reports a missing interpreter with the same error as a missing program.

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;

/// Describes the first line of `program`, if that is a script. Call it after the system has
/// reported that the program does not exist.
pub(super) fn problem(program: &OsStr) -> Option<String> {
    let mut line = Vec::new();
    let script = File::open(find(program)?).ok()?;
    BufReader::new(script.take(LINE_MAX)).read_until(b'\n', &mut line).ok()?;
    let line = String::from_utf8_lossy(line.strip_prefix(b"#!")?);
    let interpreter = line.trim_start().split([' ', '\t', '\n']).next()?;
    Some(match interpreter.ends_with('\r') {
        true => format!("its interpreter is {interpreter:?}: convert its CRLF line endings to LF"),
        false => format!("its interpreter {interpreter:?} does not exist: correct its first line"),
    })
}

/// The file that the system would run for `program`.
fn find(program: &OsStr) -> Option<PathBuf> {
    if program.as_encoded_bytes().contains(&b'/') {
        return Some(PathBuf::from(program)).filter(|path| path.is_file());
    }
    let directories = env::var_os("PATH")?;
    env::split_paths(&directories).map(|dir| dir.join(program)).find(|path| path.is_file())
}

/// Linux reads this many bytes of a script's first line.
const LINE_MAX: u64 = 256;
