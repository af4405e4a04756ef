//! Runs the program's function in [`libring::Node::transact`], on the caller's thread.

use std::cell::{Cell, RefCell};
use std::ptr;
use std::sync::Arc;

use bytes::Bytes;
use libring::errors::TopicError;
use libring::raw::Operation;
use libring::{Error, Range, Transaction};

use super::arena::Arena;
use super::delivery::{Delivery, Owner};
use super::operation::libring_op_t;
use super::options::{LIMIT, LOCAL, REVERSE, TIMEOUT_MS};
use super::types::libring_result_t;
use crate::error::Fault;
use crate::header::status::{RING_NOT_FOUND, RING_OK, ring_status_t};
use crate::header::typed_status::LIBRING_ABORTED;
use crate::header::types::{RING_OP_GET, RING_OP_SCAN};
use crate::node::{Handle, would_block};
use crate::op::range;
use crate::sys::thread::block_on;

/// One attempt of a transaction. Only its body may use it, on its own thread.
pub struct libring_txn_t<'a> {
    handle: &'a Arc<Handle>,
    transaction: &'a Transaction,
    attempt: RefCell<Attempt>,
}

#[derive(Default)]
struct Attempt {
    /// The first step that was refused, or read that has failed.
    fault: Option<Fault>,
    completed: Vec<Arc<Delivery>>,
    results: Arena,
}

/// Why a transaction has not committed.
enum Failure {
    Body(Fault),
    Commit(Error),
}

pub(super) fn transact(
    handle: &Arc<Handle>,
    body: &dyn Fn(&libring_txn_t<'_>) -> ring_status_t,
) -> Result<(), Fault> {
    if handle.is_simulated {
        return Err(would_block("libring_transact()", "libring_op_atomic() in a loop"));
    }
    let operation = Cell::new(Operation::new("transaction"));
    let attempt = async |transaction: &Transaction| {
        let txn = libring_txn_t { handle, transaction, attempt: RefCell::default() };
        let status = body(&txn);
        operation.set(transaction.operation());
        let Attempt { fault, completed, .. } = txn.attempt.into_inner();
        Err(Failure::Body(match (fault, status) {
            (Some(fault), _) => fault,
            (None, RING_OK) => return Ok(completed),
            (None, LIBRING_ABORTED) => Fault::new(status, "the body has aborted the transaction"),
            (None, RING_NOT_FOUND) => {
                Fault::new(status, "the transaction's body found no such key")
            }
            (None, _) => Fault::new(status, format!("the transaction's body returned {status}")),
        }))
    };
    let in_flight = handle.admit_guest()?;
    let outcome = wait_for(handle.node.transact(attempt));
    outcome.iter().flatten().for_each(|job| job.on_committed());
    drop(in_flight);
    outcome.map(drop).map_err(|failure| match failure {
        Failure::Body(fault) => fault,
        Failure::Commit(error @ Error::Topic(TopicError::NameTaken)) => {
            handle.fault(error).of(&operation.get())
        }
        Failure::Commit(error) => handle.fault(error),
    })
}

impl libring_txn_t<'_> {
    /// Runs a read or adds a step. After an error other than a missing key, nothing commits.
    pub(super) fn call(
        &self,
        op: Result<Box<libring_op_t>, Fault>,
    ) -> Result<*const libring_result_t, Fault> {
        let attempt = &mut *self.attempt.borrow_mut();
        let outcome = op.and_then(|op| match op.constructor.code {
            RING_OP_GET | RING_OP_SCAN => self.read(&op, &mut attempt.results),
            _ => {
                let jobs = op.deliveries();
                let owner = Owner::Node(Arc::downgrade(self.handle));
                jobs.iter().try_for_each(|job| job.check(&owner))?;
                op.add_to(self.transaction)?;
                attempt.completed.extend(jobs);
                Ok(ptr::null())
            }
        });
        outcome.inspect_err(|fault| {
            if fault.code != RING_NOT_FOUND {
                attempt.fault.get_or_insert_with(|| fault.clone());
            }
        })
    }

    fn read(&self, op: &libring_op_t, arena: &mut Arena) -> Result<*const libring_result_t, Fault> {
        op.check()?;
        op.refuse(&[LOCAL, TIMEOUT_MS], "in a transaction")?;
        let partition = String::from_utf8_lossy(op.bytes(|op| op.partition));
        let key = Bytes::copy_from_slice(op.bytes(|op| op.key));
        let explain = |error| self.handle.fault(error);
        let mut result = libring_result_t::default();
        if op.constructor.code == RING_OP_GET {
            let value = wait_for(self.transaction.get(&partition, key)).map_err(explain)?;
            result.set_value(&value.ok_or(Fault::new(RING_NOT_FOUND, "no such key"))?, arena);
        } else {
            let scan = self.transaction.scan(&partition, range_of(op, key)?);
            result.set_items(
                wait_for(scan).map_err(explain)?,
                arena,
                |item, (key, value), arena| {
                    item.set_key(&key, arena);
                    item.set_value(&value, arena);
                },
            );
        }
        Ok(arena.keep(result))
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Commit(error)
    }
}

fn range_of(op: &libring_op_t, key: Bytes) -> Result<Range, Fault> {
    let end = Bytes::copy_from_slice(op.bytes(|op| op.value));
    let (from, to) = range(op.draft.op.flags, key, end)?;
    let mut range = to.into_iter().fold(Range::all().from(from), Range::to);
    if op.has(LIMIT) {
        range = range.limit(op.draft.op.limit);
    }
    Ok(if op.has(REVERSE) { range.reverse() } else { range })
}

fn wait_for<T>(future: impl Future<Output = T>) -> T {
    block_on(future, None).unwrap_or_else(|| unreachable!("the wait has no timeout"))
}
