//! Operations with which tests exercise this layer. No header has their codes.

#![expect(clippy::panic, reason = "these operations must panic")]

use std::sync::Arc;

use bytes::Bytes;
use libring::raw::Action;

use super::Command;
use super::table::Row;
use crate::error::Fault;
use crate::node::Handle;
use crate::node::operations::Ticket;

#[derive(Debug)]
pub(crate) enum TestOp {
    Echo(Bytes),
    PanicInCall,
    /// Panics in the completion, on a thread of the library.
    PanicInCompletion,
}

impl TestOp {
    pub(super) fn begin(self, handle: &Arc<Handle>, ticket: Ticket) -> Result<u64, Fault> {
        match self {
            Self::Echo(data) => {
                let done = ticket.result(Ok((0, data)));
                Ok(ticket.end(done))
            }
            Self::PanicInCall => panic!("{IN_CALL}"),
            Self::PanicInCompletion => {
                let action = Action::Status { member: handle.node.whoami() };
                handle.start_call(ticket, "", action, |_, _, _| {
                    panic!("a test asked for a panic in a completion")
                })
            }
        }
    }

    pub(crate) fn on_sans_io(self) -> Fault {
        match self {
            Self::Echo(_) | Self::PanicInCompletion => Fault::invalid("this test needs a node"),
            Self::PanicInCall => panic!("{IN_CALL}"),
        }
    }
}

pub(super) fn row(code: u16) -> Option<&'static Row> {
    ROWS.get(usize::from(code.checked_sub(FIRST_CODE)?))
}

const FIRST_CODE: u16 = 0xF001;
const ROWS: &[Row] = &[
    Row::of_test(|input| Ok(Command::Test(TestOp::Echo(input.value()?)))),
    Row::of_test(|_| Ok(Command::Test(TestOp::PanicInCall))),
    Row::of_test(|_| Ok(Command::Test(TestOp::PanicInCompletion))),
];
const IN_CALL: &str = "a test asked for a panic in a call";
