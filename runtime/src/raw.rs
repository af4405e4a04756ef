//! The calls and replies of core as plain data, for bindings to other languages.
//!
//! Applications do not need this module. A binding passes an [`Action`] to `Node::submit`, and
//! receives a [`Reply`] in a callback. It runs the handlers of processors and queues through
//! [`work`].
//!
//! The methods for bindings are as stable as all others, but hidden from this documentation:
//!
//! | methods of `Node` | purpose |
//! |---|---|
//! | `submit`, `submit_transaction`, `submit_write`, `abandon` | calls with callbacks |
//! | `listen`, `spawn` | callbacks and tasks on the node's threads |
//! | `start_errand`, `wake_errand`, `handle_as_errands` | futures that need no executor |
//! | `borrowing`, `attach_loop`, `receive` | reading replies on the caller's thread or event loop |
//! | `new_holder`, `is_lease_held`, `lease_left`, `valid_lease` | leases |
//! | `prepare_work`, `new_subscription`,  `time_until` | workers and claims |
//! | `shut_down`, `fail_stop`, `halt_on_defect`, `halt`, `defect` | stopping without an executor |

pub use ring_core::call::{
    AHEAD_RUN_TIME, Action, ClaimRequest, Claimed, Delivery, GivenOptions, KeyAction, Reply,
    SemaphoreAction, Source, TopicAction, TransactionAction,
};
pub use ring_core::ids::{CursorId, RequestId};
pub use ring_core::request::STREAM_WINDOW;
pub use ring_core::shard::kv::command::KeyCommand;
pub use ring_core::shard::semaphore::command::{SemaphoreAnswer, SemaphoreOutcome, Want};
pub use ring_core::shard::topic::command::{
    DEDUPE_WINDOW_DEFAULT, Dedupe, Due, ProcOp, ProcRules, Publish, Receipt, TopicCommand, TopicOp,
    TopicOutcome,
};
pub use ring_core::shard::topic::id::ClaimId;
pub use ring_core::shard::topic::query::{RecordPage, TopicAnswer, TopicQuery};
pub use ring_core::shard::transaction::command::Op;

#[doc(hidden)]
pub use crate::data_dir::{holds_member, stray::check_path, wal_end::accept_lost_end};
#[doc(hidden)]
pub use crate::error::handler_kind::handler_status;
#[doc(hidden)]
pub use crate::error::open::HANDLES_WHILE_SHARED;
pub use crate::error::operation::Operation;
pub use crate::error::proc_warnings::{explain_disabled, explain_ignored_offset};
#[doc(hidden)]
pub use crate::node::hosting::locate::Located;
#[doc(hidden)]
pub use crate::node::opening::Opening;
#[doc(hidden)]
pub use crate::node::receiving::Loan;
pub use crate::topic::{Appends, Written, work};
