//! Standard input as a source of logs.

use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::{mem, thread};

use libring::{Bytes, Limits};
use tokio::sync::mpsc;

use crate::out;
use crate::stop::{Code, Stop};

/// The bodies of one commit after the other. Lines that have come together share a commit, and none
/// waits for the next.
pub(super) fn read_stdin(whole: bool) -> mpsc::Receiver<Result<Vec<Bytes>, Stop>> {
    let (commits, taken) = mpsc::channel(1);
    if io::stdin().is_terminal() {
        out::aside("Type the logs. Ctrl-D ends them.");
    }
    thread::spawn(move || {
        let give = |bodies| drop(commits.blocking_send(Ok(bodies)));
        let result = match whole {
            true => read_whole(io::stdin()).map(|body| give(vec![body])),
            false => read_lines(io::stdin(), give),
        };
        if let Err(stop) = result {
            drop(commits.blocking_send(Err(stop)));
        }
    });
    taken
}

fn read_whole(input: impl Read) -> Result<Bytes, Stop> {
    let mut body = Vec::new();
    input.take(read_max()).read_to_end(&mut body).map_err(|e| Stop::io("stdin", &e))?;
    checked(&body, "stdin")
}

/// Each line that is not empty is a log, without its end and without the mark of UTF-8.
fn read_lines(input: impl Read, mut give: impl FnMut(Vec<Bytes>)) -> Result<(), Stop> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    let (mut bodies, mut line) = (Vec::new(), Vec::new());
    for number in 1_u64.. {
        line.clear();
        let read = input.by_ref().take(read_max()).read_until(b'\n', &mut line);
        if read.map_err(|e| Stop::io("stdin", &e))? == 0 {
            break;
        }
        let body = match (number, &line[..]) {
            (1, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, ..] | [0, _, ..]) => {
                let text = "stdin is UTF-16 or binary: convert it to UTF-8, or use --whole";
                return Err(Stop::new(Code::Usage, text));
            }
            (1, [0xef, 0xbb, 0xbf, body @ ..]) | (_, body) => body,
        };
        let ([body @ .., b'\r', b'\n'] | [body @ .., b'\n'] | body) = body;
        if !body.is_empty() {
            bodies.push(checked(body, format_args!("line {number} of stdin"))?);
        }
        if !bodies.is_empty() && !input.buffer().contains(&b'\n') {
            give(mem::take(&mut bodies));
        }
    }
    Ok(())
}

fn checked(body: &[u8], what: impl std::fmt::Display) -> Result<Bytes, Stop> {
    let most = Limits::default().value_bytes;
    if body.len() > most {
        let text = format!("{what} is longer than a log may be ({most} bytes): split it");
        return Err(Stop::new(Code::Refused, text));
    }
    Ok(Bytes::copy_from_slice(body))
}

/// Enough to see that a body is too long, also with a mark before it and a line's end behind it.
fn read_max() -> u64 {
    u64::try_from(Limits::default().value_bytes).map_or(u64::MAX, |most| most + 6)
}

/// The lines in it are too few to pass the limit of a commit.
const BUFFER_BYTES: usize = 120 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_come_together_commit_together_and_none_waits() {
        let input = "\u{feff}a\r\n\nb\nbeg".as_bytes().chain(&b"un\nlast"[..]);
        let mut commits = Vec::new();
        read_lines(input, |bodies| commits.push(bodies)).expect("good lines");
        assert_eq!(commits, [vec!["a", "b"], vec!["begun"], vec!["last"]]);
    }

    #[test]
    fn an_endless_line_is_refused_after_those_before_it() {
        let mut commits = Vec::new();
        let stop = read_lines(b"a\n".chain(io::repeat(b'x')), |bodies| commits.push(bodies));
        assert!(matches!(stop, Err(Stop::Error { line, .. }) if line.starts_with("line 2 ")));
        assert_eq!(commits, [["a"]]);
    }
}
