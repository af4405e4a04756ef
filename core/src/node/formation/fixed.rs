//! Runs the bootstrap from a fixed list of members.

use alloc::format;

use super::{Context, Formation, Milestone};
use crate::bootstrap::fixed::Step;
use crate::event::Halt;
use crate::ids::{LogSeq, MemberId};
use crate::wal::record::Record;
use crate::wire::message::{Founding as BootstrapReport, Message};

impl Formation {
    /// Advances the bootstrap as far as possible.
    pub(in crate::node) fn advance(&mut self, cx: &mut Context<'_>) -> Option<Milestone> {
        if cx.peers.me().is_joiner() || self.awaits_former_peers() {
            return None;
        }
        let (shards, replication) = (cx.cluster.shards(), cx.config.replication);
        let step =
            self.fixed.advance(&cx.config.cluster, cx.peers.addresses(), shards, replication);
        self.on_step(cx, step)
    }

    pub(in crate::node) fn on_report(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        report: &BootstrapReport,
    ) -> Option<Milestone> {
        let step = self.fixed.on_report(from, report);
        self.on_step(cx, step)
    }

    /// Whether the WAL batches up to `upto` have made the genesis durable. Only then may this
    /// member report that it holds one.
    pub(in crate::node) fn on_genesis_stored(&mut self, upto: LogSeq) -> bool {
        let is_stored = self.genesis_at.take_if(|at| *at <= upto).is_some();
        if is_stored {
            self.fixed.on_held();
        }
        is_stored
    }

    pub(in crate::node) fn report(&self) -> Message {
        Message::Founding(self.fixed.report())
    }

    fn on_step(&mut self, cx: &mut Context<'_>, step: Step) -> Option<Milestone> {
        match step {
            Step::Wait => None,
            Step::Hold(_) if let Some(theirs) = self.former_peers.objection(cx.now) => {
                Some(Milestone::Superfluous { theirs })
            }
            Step::Hold(genesis) => {
                self.former_peers.on_genesis(cx.now);
                let version = cx.cluster.initial_version(&genesis, cx.peers);
                cx.cluster.set_genesis(genesis.clone());
                cx.wal.append(Record::Genesis(genesis));
                cx.peers.persist_starts(cx.wal);
                self.genesis_at = Some(cx.wal.next_seq());
                Some(Milestone::Held { version })
            }
            Step::Founded => {
                cx.cluster.on_bootstrapped();
                cx.wal.append(Record::Founded);
                Some(Milestone::Confirmed)
            }
            Step::Split(theirs) => Some(Milestone::Split(Halt::Contradiction {
                what: format!(
                    "another initial member agreed on {theirs}: a directory was emptied while the \
                     cluster was being created; nothing has been stored yet, empty all members' \
                     directories and start again"
                ),
            })),
        }
    }
}
