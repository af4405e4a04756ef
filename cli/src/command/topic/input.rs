//! Reads records from standard input.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Read, Seek, SeekFrom};
use std::ops::ControlFlow;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::thread;

use libring::Bytes;
use ring_cli_bulk::lines::{self, Batch, InputError, Rules};
use tokio::sync::mpsc;

use crate::exit::{self, Code, Stop, warn};
use crate::flags::lenient::{self, Leniency};
use crate::flags::limits::value_bytes;
use crate::output;

/// How stdin becomes commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framing {
    /// All of it is one record.
    Whole,
    /// Lines are committed as they arrive.
    Stream,
    /// Lines are committed together, at the end of the input.
    Collected,
}

/// Reads stdin on a thread, and yields the record bodies for one commit at a time. Lines that
/// arrive together share a commit, and a complete line never waits for more input. `noun` names a
/// record in messages. The thread stops reading once the receiver is dropped.
///
/// An error reports the earlier lines of a stream as written, so the caller must commit each batch
/// before it receives the next.
pub(crate) fn read_stdin(
    framing: Framing,
    leniency: Leniency,
    noun: &'static str,
) -> mpsc::Receiver<Result<Vec<Bytes>, Stop>> {
    let (commits, taken) = mpsc::channel(1);
    if io::stdin().is_terminal() {
        exit::aside(&format!("Type the {noun}s. Ctrl-D ends them."));
    }
    let rules = Rules { bytes_max: value_bytes(), is_lenient: leniency.lenient };
    thread::spawn(move || {
        let mut sent = Sent::default();
        let result = match framing {
            Framing::Whole => lines::read_whole(&mut io::stdin(), rules.bytes_max)
                .map(|body| drop(commits.blocking_send(Ok(vec![body])))),
            Framing::Stream => check_file(rules)
                .and_then(|()| send_lines(&mut io::stdin(), rules, &commits, &mut sent)),
            Framing::Collected => {
                send_lines(&mut io::stdin(), rules, &commits, &mut Sent::default())
            }
        };
        if let Err(error) = result {
            drop(commits.blocking_send(Err(sent.stop(error, noun))));
        }
    });
    taken
}

/// Describes the mistake of a command without a body if its stdin is `/dev/null`, as in a service.
/// The body was then probably an unset variable.
pub(crate) fn missing_body(noun: &str) -> Option<String> {
    let (stdin, null) = (stdin_file().ok()?.metadata().ok()?, fs::metadata("/dev/null").ok()?);
    (stdin.file_type().is_char_device() && stdin.rdev() == null.rdev()).then(|| {
        format!(
            "no {noun} is given, and stdin is /dev/null: give one, or check for an unset variable"
        )
    })
}

/// If stdin is a file, reads it once in advance, so that a bad line leaves nothing written.
fn check_file(rules: Rules) -> Result<(), InputError> {
    let mut file = stdin_file().map_err(InputError::Io)?;
    // A file of the kernel has no size, and may have no end.
    if !file.metadata().is_ok_and(|it| it.is_file() && it.len() > 0) {
        return Ok(());
    }
    let Ok(start) = file.stream_position() else { return Ok(()) };
    let checked =
        lines::read_lines(&mut file, rules, &mut |_| ControlFlow::Continue(()), &mut drop);
    file.seek(SeekFrom::Start(start)).map_err(InputError::Io)?;
    checked
}

fn stdin_file() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

fn send_lines(
    input: &mut dyn Read,
    rules: Rules,
    commits: &mpsc::Sender<Result<Vec<Bytes>, Stop>>,
    sent: &mut Sent,
) -> Result<(), InputError> {
    let mut give = |Batch { bodies, last_line }| {
        *sent = Sent { records: sent.records + bodies.len(), last_line };
        match commits.blocking_send(Ok(bodies)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    };
    lines::read_lines(input, rules, &mut give, &mut |text| warn(&text))
}

/// The part of stdin that has been passed on.
#[derive(Debug, Default)]
struct Sent {
    records: usize,
    last_line: u64,
}

impl Sent {
    /// The error that follows these lines.
    fn stop(&self, error: InputError, noun: &str) -> Stop {
        let (code, text) = match error {
            InputError::Io(error) => (Code::Io, format!("stdin: {error}")),
            InputError::NotText(text) => (Code::Usage, text),
            InputError::TooLong(text) => (Code::Refused, text),
            InputError::Mistake(text) => (Code::Usage, lenient::with_remedy(&text)),
        };
        let written = match self.records {
            0 => String::from("Nothing was written"),
            records => format!(
                "The input up to line {} was written ({}), and nothing after it",
                self.last_line,
                output::count(records, noun)
            ),
        };
        Stop::new(code, format!("{text}. {written}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: Rules = Rules { bytes_max: 1 << 20, is_lenient: false };

    #[test]
    fn reading_stops_once_the_receiver_is_dropped() {
        let (commits, _) = mpsc::channel(1);
        let mut input = io::Cursor::new("a line\n".repeat(lines::BUFFER_BYTES));
        send_lines(&mut input, RULES, &commits, &mut Sent::default()).expect("good lines");
        assert_eq!(input.position(), ring_core::ids::len_u64(lines::BUFFER_BYTES));
    }

    #[test]
    fn an_error_reports_the_lines_that_were_sent_before_it() {
        let (commits, mut taken) = mpsc::channel(2);
        let mut input = b"{}\n\n{}\n".chain(&b"{}\n# end\n{}\n"[..]);
        let mut sent = Sent::default();
        let error = send_lines(&mut input, RULES, &commits, &mut sent).expect_err("a comment");
        assert_eq!(taken.try_recv().expect("one batch").expect("good lines"), ["{}", "{}"]);
        assert!(taken.is_empty());

        let Stop::Error { code: Code::Usage, line } = sent.stop(error, "job") else {
            panic!("a mistake is a usage error");
        };
        let expected = "line 5 of stdin is not JSON, unlike line 1: remove it; --lenient accepts \
                        it. The input up to line 3 was written (2 jobs), and nothing after it";
        assert_eq!(line, expected);
    }
}
