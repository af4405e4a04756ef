//! Records what catch-ups cost, for the scripted tests.

use ring_core::ids::GroupId;
use ring_core::raft::message::Body;
use ring_core::wire::Message;

use super::Process;
use crate::lock;

impl Process {
    pub(super) fn count_received(&self, messages: &[Message]) {
        let record = &mut lock(&self.machine().state).catch_up;
        for message in messages {
            let Message::Raft(raft) = message else { continue };
            if raft.group == GroupId::DIRECTORY {
                continue;
            }
            if let Body::Snapshot { id, data, .. } = &raft.body {
                record.snapshots.insert(*id);
                record.chunk_bytes += data.len();
            } else if let Body::Append { entries, .. } = &raft.body {
                record.entry_bytes += entries.iter().map(|entry| entry.body.size()).sum::<usize>();
            } else if let Body::Rejected { .. } = &raft.body {
                record.rejections += 1;
            }
        }
    }

    pub(super) fn sample_catch_ups(&self) {
        let (view, record) = (self.node.view(), &mut lock(&self.machine().state).catch_up);
        let memory = view.groups().map(|(_, group)| group.raft().log().bytes()).sum();
        record.log_bytes_max = record.log_bytes_max.max(memory);
        record.spooled_bytes_max = record.spooled_bytes_max.max(view.spooled_bytes());
        record.has_spool = self.worker.as_ref().is_some_and(|it| it.spools().next().is_some());
        record.transfers = view.transfers().collect();
    }
}
