//! Reads and writes the registry's record, which is one key in the registry's group.

use bytes::Bytes;

use super::{Caller, Context, Purpose};
use crate::call::{Failure, Reply};
use crate::ids::{GroupId, RequestId, Revision};
use crate::registry::{Ask, Replication};
use crate::shard::command::{Command, Expect, Query};
use crate::time::Instant;

impl Caller {
    /// Makes a call for the registry controller. It is routed like any other, but counts against no
    /// limit: the application's calls must not keep the cluster from repairing itself.
    pub(in crate::node) fn call_for_controller(&mut self, cx: &mut Context<'_>, ask: Ask) {
        let deadline = cx.now + cx.config.timers.retry * CONTROLLER_RETRIES;
        // A call from an earlier period of leadership may complete only now. If its reply were
        // mistaken for the reply to the new call, a table that was never written could be adopted.
        self.own.forget_controller();
        let request = match ask {
            Ask::Read => self.read_registry(cx.now, Purpose::ReadTable, deadline),
            Ask::Write { value, on } => {
                let request = self.own.begin(Purpose::WriteTable);
                let (expect, value) = (Expect::Revision(on), Some(Bytes::from(value)));
                let (partition, key) = (PARTITION.into(), KEY.into());
                let command = Command::CompareAndSet { partition, key, expect, value };
                self.router.write(cx.now, request, deadline, GroupId::DIRECTORY, &command);
                request
            }
        };
        self.router.exempt(request);
    }

    /// Reads the registry for a member in doubt about its WAL. This counts against no limit either.
    pub(in crate::node) fn read_table_for_doubt(&mut self, cx: &mut Context<'_>) {
        let deadline = cx.now + cx.config.timers.retry * CONTROLLER_RETRIES;
        let request = self.read_registry(cx.now, Purpose::ReadForDoubt, deadline);
        self.router.exempt(request);
    }

    /// Starts a call that reads or sets the replication factor.
    pub(super) fn route_replication(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        deadline: Instant,
        set: Option<u32>,
    ) {
        self.replications.start(request, deadline, set);
        self.read_registry(cx.now, Purpose::Replication(request), deadline);
    }

    /// Continues such a call after a [`RegistryReply::Replication`], with the stored setting.
    pub(in crate::node) fn on_replication_read(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        stored: Result<Option<Replication>, Failure>,
    ) {
        self.replications.on_read(cx, request, stored);
    }

    /// Runs when this node has adopted a newer replication factor.
    pub(in crate::node) fn on_replication(&mut self, cx: &mut Context<'_>) {
        self.replications.drive(cx);
    }

    fn read_registry(&mut self, now: Instant, purpose: Purpose, deadline: Instant) -> RequestId {
        let request = self.own.begin(purpose);
        let query = Query::Get { partition: PARTITION.into(), key: KEY.into() };
        self.router.query(now, request, deadline, GroupId::DIRECTORY, query, true);
        request
    }
}

/// The result of a call on the registry. A read may bring news of the cluster, so the node sees it
/// first.
pub(in crate::node) enum RegistryReply {
    /// The controller has read the record.
    Read(Result<Reply, Failure>),
    /// A member in doubt about its WAL has read it.
    ReadForDoubt(Result<Reply, Failure>),
    /// The controller's write has ended, with the new revision if it is known to have succeeded.
    Written(Option<Revision>),
    /// The record was read for this call on the replication factor.
    Replication(RequestId, Result<Reply, Failure>),
}

impl RegistryReply {
    pub(super) fn of_write(result: &Result<Reply, Failure>) -> Self {
        Self::Written(match result {
            Ok(Reply::Compared { swapped: true, revision }) => Some(*revision),
            Ok(_) | Err(_) => None,
        })
    }
}

const PARTITION: &[u8] = b"directory";
const KEY: &[u8] = b"table";
/// The timeout of the controller's calls, in retry intervals. The controller then reads again.
const CONTROLLER_RETRIES: u32 = 10;
