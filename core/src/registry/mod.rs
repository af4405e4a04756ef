//! The registry: the registered members and the assignment of each group's replicas. It is a Raft
//! group of its own, on up to five members. Its leader issues *orders*. An order is the target
//! membership of one group.
//!
//! The registry's state is one value ([`Table`]) in group 0. It is replaced by compare-and-set on
//! its revision, so a leader that has been deposed without knowing it cannot change anything. The
//! leader runs the registry controller ([`Director`]), which collects the members' requests,
//! computes the next table, writes it and sends it to all members. Each node acts on the latest
//! table that it has seen, and never goes back to an older table:
//!
//! * a group's leader changes the membership step by step ([`Assignment::next_step`]) and reports
//!   completion;
//! * a member creates the replicas that the table assigns to it and drops those that the table no
//!   longer lists ([`Table::duty`]).
//!
//! Invariants:
//!
//! 1. **A replica that the table does not list is in no membership that is or can come into
//!    effect.** A new order keeps the replicas of earlier orders as `retiring` until it is
//!    *settled*, that is, until the group's leader reports that the new membership is committed. An
//!    earlier membership cannot return after that, because every later leader has that entry and
//!    follows only newer orders (invariant 2).
//! 2. **A group follows an order only if it is newer than the last order that it followed.** The
//!    number of that order is part of the group's replicated membership. A leader with an old table
//!    does nothing.
//! 3. **Replica ids are never reused.** The next id is part of the table. A member that has lost
//!    its data directory gets a new member id, so it never acts as an old replica.
//! 4. **A voter is removed only when its replacement has caught up.** An unreachable member without
//!    a replacement remains a voter. The exception is when other members leave too, and keeping the
//!    unreachable member would leave the group without a reachable majority.
//! 5. **Messages from a replica that the table no longer lists are ignored** ([`Table::is_void`]).
//!    By invariant 1, no group needs an unlisted replica. Its messages could do harm: a removed
//!    member may return on an old copy of its data directory, which lacks the writes that the
//!    member acknowledged after the copy was made.
//! 6. **No order adds a replica on an absent member.** If a new voter's member fails, the order
//!    holds up no other, and gets another member if one could take the replica or keep it.
//!
//! Any request may be lost, delayed or duplicated. The requester retries until the table reflects
//! it.
//!
//! | file | what it is |
//! |---|---|
//! | `genesis.rs` | the immutable record of a cluster's initial members and settings |
//! | `table.rs` | the registry's table and its stored form |
//! | `replication.rs` | the number of replicas, which is stored with the table |
//! | `zones.rs` | the zones of the members, which are stored with the table |
//! | `majority.rs` | what the table shows about majorities |
//! | `progress.rs` | finds the orders that cannot settle |
//! | `policy.rs` | chooses the members and the preferred leader of each shard |
//! | `recipients.rs` | finds substitutes for absent members |
//! | `plan.rs` | computes the next table |
//! | `follow.rs` | the steps that a table requires of group leaders and members |
//! | `controller.rs` | the registry controller, which runs on the registry's leader |

mod controller;
mod follow;
pub mod genesis;
mod majority;
mod plan;
mod policy;
mod progress;
mod recipients;
mod replication;
mod table;
#[cfg(test)]
mod tests;
mod zones;

pub use controller::{Ask, Director, Settings as DirectorSettings};
pub use follow::{Duty, Step};
pub use majority::{Majority, StuckLeave};
pub(crate) use plan::registry_voters;
pub use plan::{Change, ChangeRefused, Placement, Registration};
pub(crate) use policy::Policy;
pub use replication::Replication;
pub use table::{Assignment, Registered, Standing, Table, former_name};
pub(crate) use table::{Stored, is_called};
pub use zones::Zones;
pub(crate) use zones::is_zone;
