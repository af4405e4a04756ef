//! The subcommands. Each module has its argument structs and the function that runs it.
//!
//! | module | subcommands of `ring` |
//! |---|---|
//! | `dev`, `serve` | `dev`, `serve` |
//! | `status`, `members` | `status`; `members`, `leave` |
//! | `ui` | `ui`, and the console of `dev` |
//! | `replicas`, `compact`, `upgrade` | `replicas`, `compact`, `upgrade` |
//! | `verify`, `accept_loss` | `verify`, `accept-loss` |
//! | `majority` | none: the majority check of `leave` and `replicas` |
//! | `kv`, `txn`, `queue`, `topic` | `kv`, `txn`, `queue`, `topic` |
//! | `sem`, `lock`, `elect` | `sem`; `lock`; `elect`, `leader` |
//! | `owner`, `request` | `owner`, `request` |
//! | `backup`, `fsck` | `backup`, `restore`, `recover`; `fsck` |
//! | `keys`, `bench`, `print` | `keys`, `bench`, `print` |

pub(crate) mod accept_loss;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod compact;
pub(crate) mod dev;
pub(crate) mod elect;
pub(crate) mod fsck;
pub(crate) mod keys;
pub(crate) mod kv;
pub(crate) mod lock;
mod majority;
pub(crate) mod members;
pub(crate) mod owner;
pub(crate) mod print;
pub(crate) mod queue;
pub(crate) mod replicas;
pub(crate) mod request;
pub(crate) mod sem;
pub(crate) mod serve;
pub(crate) mod status;
pub(crate) mod topic;
pub(crate) mod txn;
pub(crate) mod ui;
pub(crate) mod upgrade;
pub(crate) mod verify;
