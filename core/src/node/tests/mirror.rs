//! The confirmations of a mirror, against real shards.

use alloc::vec;

use super::transaction::{CALLER, MOMENT, SECOND, decides, of, set};
use super::*;
use crate::reader::{MirrorCopy, MirrorReader};

/// The client's mirror of a partition in shard 1.
struct Mirror {
    reader: MirrorReader,
    calls: Vec<(u64, RequestId)>,
}

impl Mirror {
    fn load(cluster: &mut Cluster) -> Self {
        let reader = MirrorReader::new(Bytes::new(), None, u64::MAX, None);
        let mut mirror = Self { reader, calls: Vec::new() };
        mirror.run(cluster, SECOND / 5);
        mirror
    }

    /// Drives the reader, and checks that no reply has a cursor.
    fn run(&mut self, cluster: &mut Cluster, time: Duration) -> MirrorCopy {
        let end = cluster.now.instant + time;
        while cluster.now.instant < end {
            while let Some(call) = self.reader.poll(cluster.now.instant) {
                self.calls.push((call.id, cluster.submit(CALLER, &of(1), call.action)));
            }
            cluster.run(MOMENT);
            self.calls.retain(|(id, request)| {
                let Some(reply) = cluster.members[CALLER].replies.remove(request) else {
                    return true;
                };
                assert!(!matches!(reply, Ok(Reply::Page { cursor: Some(_), .. })), "{reply:?}");
                self.reader.on_reply(cluster.now.instant, *id, reply.unwrap()).unwrap();
                false
            });
        }
        self.reader.copy().unwrap()
    }
}

#[test]
fn a_refresh_waits_for_a_prepared_transaction() {
    let mut cluster = Cluster::with_caller();
    let mut mirror = Mirror::load(&mut cluster);
    cluster.net.loses = Some(decides);
    cluster.commit(CALLER, vec![set(1, "new"), set(4, "new")]);
    cluster.run(SECOND / 5);

    mirror.reader.request_refreshes(1);
    assert_eq!(mirror.run(&mut cluster, SECOND / 5).refreshes, 0);

    cluster.net.loses = None;
    let copy = mirror.run(&mut cluster, SECOND * 3);
    assert_eq!((copy.refreshes, &copy.get(b"k").unwrap().0[..]), (1, &b"new"[..]));
}

#[test]
fn a_confirmation_transfers_no_value_and_takes_no_cursor() {
    let mut cluster = Cluster::with_caller();
    let value = Bytes::from(vec![0; 10_000]);
    cluster.submit(CALLER, &of(1), Action::Put { key: "a".into(), value });
    cluster.run(SECOND);
    let mut mirror = Mirror::load(&mut cluster);
    let (loaded, before) = (cluster.now.instant, cluster.net.response_bytes);

    let copy = mirror.run(&mut cluster, SECOND * 6);
    assert!(copy.count() == 2 && copy.confirmed > loaded);
    assert!(cluster.net.response_bytes - before < 1000);
}
