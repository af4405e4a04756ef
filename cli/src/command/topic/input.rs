//! Reads records from standard input.

use std::io::{self, IsTerminal, Read};
use std::ops::ControlFlow;
use std::thread;

use libring::Bytes;
use ring_cli_bulk::lines::{self, InputError};
use tokio::sync::mpsc;

use crate::exit::{self, Code, Stop, warn};
use crate::flags::limits::value_bytes;

/// Reads stdin on a thread, and yields the record bodies for one commit at a time. Lines that
/// arrive together share a commit, and a complete line never waits for more input. `noun` names a
/// record in the prompt. The thread stops reading once the receiver is dropped.
pub(crate) fn read_stdin(whole: bool, noun: &str) -> mpsc::Receiver<Result<Vec<Bytes>, Stop>> {
    let (commits, taken) = mpsc::channel(1);
    if io::stdin().is_terminal() {
        exit::aside(&format!("Type the {noun}s. Ctrl-D ends them."));
    }
    thread::spawn(move || match whole {
        true => {
            let body = lines::read_whole(&mut io::stdin(), value_bytes()).map_err(stop_of);
            drop(commits.blocking_send(body.map(|body| vec![body])));
        }
        false => send_lines(&mut io::stdin(), &commits),
    });
    taken
}

fn send_lines(input: &mut dyn Read, commits: &mpsc::Sender<Result<Vec<Bytes>, Stop>>) {
    let mut give = |bodies| match commits.blocking_send(Ok(bodies)) {
        Ok(()) => ControlFlow::Continue(()),
        Err(_) => ControlFlow::Break(()),
    };
    if let Err(error) = lines::read_lines(input, value_bytes(), &mut give, &mut |text| warn(&text))
    {
        drop(commits.blocking_send(Err(stop_of(error))));
    }
}

fn stop_of(error: InputError) -> Stop {
    match error {
        InputError::Io(error) => Stop::io("stdin", &error),
        InputError::NotText(text) => Stop::new(Code::Usage, text),
        InputError::TooLong(text) => Stop::new(Code::Refused, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reading_stops_once_the_receiver_is_dropped() {
        let (commits, _) = mpsc::channel(1);
        let mut input = io::Cursor::new("a line\n".repeat(lines::BUFFER_BYTES));
        send_lines(&mut input, &commits);
        assert_eq!(input.position(), ring_core::ids::len_u64(lines::BUFFER_BYTES));
    }
}
