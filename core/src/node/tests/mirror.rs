//! The confirmations of a mirror, and the expiries of reads, against real shards.

use alloc::vec;

use super::transaction::{CALLER, MOMENT, SECOND, decides, of, set};
use super::*;
use crate::call::KeyAction;
use crate::reader::{MirrorCopy, MirrorReader};
use crate::shard::expiries::KeyEnd;
use crate::shard::kv::command::{Expiry, KeyCommand};
use crate::time::nanos;

/// A node's mirror of a partition in shard 1.
struct Mirror {
    node: usize,
    reader: MirrorReader,
    calls: Vec<(u64, RequestId)>,
}

impl Mirror {
    fn load(cluster: &mut Cluster) -> Self {
        Self::load_on(cluster, CALLER)
    }

    fn load_on(cluster: &mut Cluster, node: usize) -> Self {
        let reader = MirrorReader::new(Bytes::new(), None, u64::MAX, None);
        let mut mirror = Self { node, reader, calls: Vec::new() };
        mirror.run(cluster, SECOND / 5);
        mirror
    }

    /// Drives the reader, and checks that no reply has a cursor.
    fn run(&mut self, cluster: &mut Cluster, time: Duration) -> MirrorCopy {
        let end = cluster.now.instant + time;
        while cluster.now.instant < end {
            while let Some(call) = self.reader.poll(cluster.now.instant) {
                self.calls.push((call.id, cluster.submit(self.node, &of(1), call.action)));
            }
            cluster.run(MOMENT);
            self.calls.retain(|(id, request)| {
                let Some(reply) = cluster.members[self.node].replies.remove(request) else {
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
    assert_eq!(
        (copy.refreshes, &copy.get(b"k", Instant::default).unwrap().0[..]),
        (1, &b"new"[..])
    );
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
    assert!(copy.count(loaded) == 2 && copy.confirmed > loaded);
    assert!(cluster.net.response_bytes - before < 1000);
}

fn ask(cluster: &mut Cluster, node: usize, action: Action) -> Reply {
    let request = cluster.submit(node, &of(1), action);
    cluster.after(MOMENT, node, request).unwrap().unwrap()
}

fn write(cluster: &mut Cluster, key: &'static str, expiry: Expiry) {
    let command = KeyCommand::Put { key: key.into(), value: "1".into(), expiry };
    ask(cluster, CALLER, Action::Key(KeyAction::Write(command)));
}

fn keys_at(copy: &MirrorCopy, now: Instant) -> Vec<Bytes> {
    copy.page((&[], None), false, 9, now).into_iter().map(|(key, ..)| key).collect()
}

fn follower(cluster: &Cluster) -> usize {
    (cluster.leaders(GroupId(1))[0] + 1) % 3
}

/// The shard writes no entry for 6 min, so its followers do not know the time.
#[test]
fn a_mirror_on_a_follower_knows_when_the_keys_of_an_idle_shard_expire() {
    let mut cluster = Cluster::with_caller();
    let end = cluster.now.instant + SECOND * 3600;
    write(&mut cluster, "loaded", Expiry::After(SECOND * 3600));
    write(&mut cluster, "kept", Expiry::After(SECOND * 3600));
    cluster.run(SECOND * 20);
    let node = follower(&cluster);
    let mut mirror = Mirror::load_on(&mut cluster, node);
    let copy = mirror.run(&mut cluster, MOMENT);
    assert_eq!(keys_at(&copy, end - MOMENT), ["k", "kept", "loaded"]);
    assert_eq!(keys_at(&copy, end + SECOND), ["k"]);

    write(&mut cluster, "kept", Expiry::Keep);
    write(&mut cluster, "loaded", Expiry::Never);
    write(&mut cluster, "up", Expiry::WhileUp);
    let copy = mirror.run(&mut cluster, SECOND);
    assert_eq!(keys_at(&copy, end - MOMENT), ["k", "kept", "loaded", "up"]);
    assert_eq!(keys_at(&copy, end + SECOND), ["k", "loaded", "up"]);
}

#[test]
fn a_get_reports_expiries_by_the_leaders_current_time() {
    let mut cluster = Cluster::with_caller();
    let end = cluster.now.instant + SECOND * 3600;
    write(&mut cluster, "ttl", Expiry::After(SECOND * 3600));
    write(&mut cluster, "at", Expiry::At(u64::from(u32::MAX) * 1000));
    write(&mut cluster, "up", Expiry::WhileUp);
    cluster.run(SECOND * 2);

    let keys = ["k", "missing", "ttl", "at", "up"].map(Bytes::from).into();
    let (node, sent) = (follower(&cluster), cluster.now.instant);
    let reply = ask(&mut cluster, node, Action::Key(KeyAction::GetExpiring { keys }));
    let Reply::Expiring { values, expiries, .. } = reply else { panic!("{reply:?}") };
    assert!(values.iter().map(Option::is_some).eq([true, false, true, true, true]));
    let [(2, KeyEnd::RealTime(time)), (3, KeyEnd::WallClock(_)), (4, KeyEnd::Ephemeral)] =
        expiries.ends[..]
    else {
        panic!("{expiries:?}")
    };
    let left = time - expiries.clocks.real_time;
    assert!(expiries.clocks.is_leader && left.abs_diff(end.0 - sent.0) <= nanos(MOMENT));
}

#[test]
fn a_later_page_names_the_state_of_its_expiries_only_if_its_range_had_any() {
    for (expiry, is_named) in [(Expiry::After(SECOND * 60), true), (Expiry::Never, false)] {
        let mut cluster = Cluster::with_caller();
        write(&mut cluster, "a", Expiry::After(SECOND * 60));
        write(&mut cluster, "z", expiry);
        let (from, consistency) = (Bytes::from("k"), Consistency::Linearizable);
        let scan = Action::Scan { from, to: None, reverse: false, limit: 1, consistency };
        let first = ask(&mut cluster, CALLER, scan);
        let Reply::Page { cursor: Some(cursor), expiries: None, .. } = first else {
            panic!("{first:?}")
        };

        let deleted = ask(&mut cluster, CALLER, Action::Delete { key: "z".into() });
        let Reply::Deleted { revision, .. } = deleted else { panic!("{deleted:?}") };
        let next = ask(&mut cluster, CALLER, Action::ScanNext { cursor, limit: 1 });
        let Reply::Page { page, expiries, .. } = next else { panic!("{next:?}") };
        assert_eq!(
            (page.items.len(), expiries.map(|it| it.revision)),
            (1, is_named.then_some(revision))
        );
    }
}
