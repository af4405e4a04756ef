//! A cluster that has stopped at an old format restarts, and reaches [`AUTOMATIC`].

use super::*;
use crate::call::SemaphoreAction;
use crate::ids::LogIndex;
use crate::raft::message::EntryBody;
use crate::ring::shard_of;
use crate::wal::{SegmentSource, encode_batch, recover};

const SECOND: Duration = Duration::from_secs(1);

/// The files of a WAL.
struct Segments(OrdMap<SegmentId, Vec<u8>>);

impl SegmentSource for Segments {
    fn segments(&self) -> Vec<SegmentId> {
        self.0.keys().copied().collect()
    }

    fn read(&mut self, segment: SegmentId) -> Result<Bytes, String> {
        Ok(self.0[&segment].clone().into())
    }
}

impl Cluster {
    /// Three members of `format` that have committed the key "old". Only the shard's leader, which
    /// is also returned, has stored the entry with the key "tail".
    fn with_old_tail(format: u8) -> (Self, usize) {
        let mut cluster = Self::start(3);
        cluster.net.old = ([0, 1, 2].into(), format.into());
        cluster.members.iter_mut().for_each(|member| member.node.limit_format(format));
        cluster.call(0, put("old", "committed")).unwrap();

        let leader = cluster.leaders(shard_of(b"p", 4))[0];
        cluster.call(leader, put("session", "opened")).unwrap();
        cluster.net.loses = Some(|message| matches!(message, Message::Raft(_)));
        cluster.submit(leader, "p", put("tail", "uncommitted"));
        cluster.settle();
        let followers = cluster.formats_in_log((leader + 1) % 3);
        assert_eq!(cluster.formats_in_log(leader), [&followers[..], &[format]].concat());
        (cluster, leader)
    }

    /// Restarts all members from their WALs as the current release. `absent` stays cut off.
    fn restart_without(&mut self, absent: usize) {
        self.break_links(|_, _| true);
        self.net = Net { isolated: [absent].into(), next: self.net.next, ..Net::default() };
        for member in 0..3 {
            let mut segments = Segments(OrdMap::new());
            for batch in &self.members[member].stored {
                encode_batch(batch, segments.0.entry(batch.segment).or_default());
            }
            self.restart(member, recover(&mut segments).unwrap());
        }
        self.run(SECOND * 5);
    }

    /// The format of each entry in a member's Raft log of the shard.
    fn formats_in_log(&self, member: usize) -> Vec<u8> {
        let log = self.members[member].node.replicas[&shard_of(b"p", 4)].raft.log();
        let entries = (1..=log.last_index().0).filter_map(|index| log.entry(LogIndex(index)));
        let formats = entries.filter_map(|entry| match &entry.body {
            EntryBody::Data(data) => Some(data[0]),
            _ => None,
        });
        formats.collect()
    }

    fn value_of(&mut self, member: usize, key: &'static str) -> Option<Bytes> {
        let Ok(Reply::Value(found)) = self.call(member, get(key)) else { panic!("no read") };
        found.map(|(value, _)| value)
    }
}

/// The entry commits if its replica is in the first majority, and is truncated otherwise.
#[test]
fn two_members_settle_an_uncommitted_old_entry_and_serve_every_call() {
    for format in 1..AUTOMATIC {
        for is_kept in [true, false] {
            let (mut cluster, holder) = Cluster::with_old_tail(format);
            let caller = (holder + 1) % 3;
            cluster.restart_without(if is_kept { (holder + 2) % 3 } else { holder });

            assert_eq!(cluster.members[caller].node.view().format(), AUTOMATIC);
            assert_eq!(cluster.value_of(caller, "old"), Some("committed".into()));
            assert_eq!(cluster.value_of(caller, "tail"), is_kept.then(|| "uncommitted".into()));
            let create = Action::Semaphore(SemaphoreAction::Create { permits: 1 });
            assert!(matches!(cluster.call(caller, create), Ok(Reply::Semaphore(_))));

            cluster.net.isolated.clear();
            cluster.run(SECOND * 10);

            let formats = cluster.formats_in_log(caller);
            assert!(formats.is_sorted() && formats[0] == format, "{formats:?}");
            let digest = |member: usize| {
                cluster.members[member].node.view().group(shard_of(b"p", 4)).unwrap().digest()
            };
            for member in 0..3 {
                assert_eq!(cluster.formats_in_log(member), formats);
                assert_eq!(digest(member), digest(caller));
            }
        }
    }
}
