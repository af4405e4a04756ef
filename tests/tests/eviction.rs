//! Evictable keys and TTLs on real members, through the command: what a stop, a backup and a
//! recovery keep of them.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use tests::members::Members;
use tests::program::{Exit, run_ring};

const EVICTABLE: &str = "--ttl 1h --max-bytes 16KiB";
const HOUR: Duration = Duration::from_secs(3600);

fn start(count: u16) -> Members {
    let mut members = Members::new(count, 4);
    members.start_all();
    members
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}

fn run(members: &Members, words: &str) -> Exit {
    members.run(&words.split(' ').collect::<Vec<_>>())
}

/// A partition of a cluster.
#[derive(Clone, Copy)]
struct Cache<'a>(&'a Members, &'a str);

impl Cache<'_> {
    fn kv(self, words: &str) -> Exit {
        run(self.0, &format!("kv --partition {} {words}", self.1))
    }

    /// Sets a key whose size with its value is `kib` KiB.
    fn put(self, key: &str, kib: usize, flags: &str) {
        self.kv(&format!("put {key} {} {flags}", "v".repeat(kib * 1024 - key.len()))).ok();
    }

    fn keys(self) -> String {
        self.kv("scan --keys-only").ok().lines().collect::<Vec<_>>().join(" ")
    }

    fn ttl(self, key: &str) -> Duration {
        let found: Value = serde_json::from_str(self.kv(&format!("ttl {key} --json")).ok())
            .expect("one line of JSON");
        Duration::from_millis(found["ttl_ms"].as_u64().expect("the key has a TTL"))
    }

    /// Fills the budget exactly. From the oldest, the evictable keys are `e`, `b`, `c`, `a` and
    /// `d`, which is neither the order of their names nor that of their expiries.
    fn fill(self) {
        self.put("session", 20, "--ttl 1h");
        self.kv("put lasting v").ok();
        self.put("d", 2, EVICTABLE);
        self.kv("put e v --expires-at 2200-01-01T00:00Z --max-bytes 16KiB").ok();
        self.put("b", 6, EVICTABLE);
        self.kv(&format!("increment c {EVICTABLE}")).ok();
        self.put("a", 4, EVICTABLE);
        self.put("d", 4, "--keep-ttl");
    }

    /// Checks the order and the sizes that [`Self::fill`] has left, by the keys that writes evict.
    fn check(self) {
        assert_eq!(self.keys(), "a b c d e lasting session");
        for (key, kib, left) in [
            ("t", 1, "a c d e lasting session t"),
            ("u", 5, "a c d e lasting session t u"),
            ("v", 1, "c d e lasting session t u v"),
            ("w", 3, "c d e lasting session t u v w"),
            ("x", 1, "c e lasting session t u v w x"),
            ("y", 11, "c e lasting session t v x y"),
            ("z", 1, "c e lasting session t v x z"),
        ] {
            self.put(key, kib, EVICTABLE);
            assert_eq!(self.keys(), left, "after the put of {key}");
        }
        // The small keys have been spared so far.
        self.put("z", 1, "--ttl 1h --max-bytes 5KiB");
        assert_eq!(self.keys(), "c lasting session t v x z");
    }
}

#[test]
fn every_write_with_an_expiry_takes_a_budget() {
    let members = start(1);
    let (cache, flags) = (Cache(&members, "cache"), "--ttl 1h --max-bytes 2KiB");
    let txn = |line: &str| members.run(&["txn", "-e", line]);
    cache.kv("put session v --ttl 1h").ok();
    cache.kv(&format!("batch --put a v --put b v {flags}")).ok();
    cache.kv(&format!("put c v {flags}")).ok();
    assert_eq!(cache.keys(), "b c session");
    cache.kv(&format!("cas d v --absent {flags}")).ok();
    cache.kv(&format!("increment e {flags}")).ok();
    assert_eq!(cache.keys(), "d e session");
    txn(&format!("put cache f v {flags}")).ok();
    txn(&format!("increment cache g 1 --max 1 {flags}")).ok();
    assert_eq!(cache.keys(), "f g session");

    txn("increment cache hits 1 --max 2 --ttl 1h").ok();
    txn("increment cache hits 1 --max 2 --ttl 9h").ok();
    txn("increment cache hits 1 --max 2 --ttl 9h").refused(1, &["increment of"]);
    assert!(cache.ttl("hits") <= HOUR);

    let large = "v".repeat(2048);
    cache.kv(&format!("put f {large} {flags}")).refused(5, &["2049 bytes", "budget of 2048"]);
    txn(&format!("put cache f {large} {flags}")).refused(5, &["budget of 2048"]);
    for words in ["put k v", "put k v --keep-ttl", "put k v --while-up", "increment k"] {
        cache.kv(&format!("{words} --max-bytes 1MiB")).refused(2, &["needs --ttl or --expires-at"]);
    }
    cache.kv("cas f --delete --expect v --max-bytes 1MiB").refused(2, &["--max-bytes"]);
    cache.kv("put k v --ttl 1h --max-bytes much").refused(2, &["not a size"]);
    assert_eq!(cache.keys(), "f g hits session");
}

#[test]
fn a_stop_keeps_the_order_and_the_sizes_and_counts_towards_a_ttl() {
    const STOP: Duration = Duration::from_secs(5);
    const LATE_MAX: Duration = Duration::from_secs(2);
    let mut members = start(3);
    let cache = Cache(&members, "cache");
    cache.fill();
    let sent = Instant::now();
    cache.kv("put session v --ttl 1h").ok();
    let written = Instant::now();
    cache.kv("put code v --ttl 3s").ok();
    members.kill(0);
    members.kill(1);
    members.stop(2);
    thread::sleep(STOP); // The time that passes is what is tested.
    members.start_all();
    members.wait_led();

    let cache = Cache(&members, "cache");
    cache.kv("get code").refused(1, &["no key"]);
    let at_least = written.elapsed();
    let counted = HOUR - cache.ttl("session");
    assert!(counted + LATE_MAX >= at_least, "{counted:?} of {at_least:?} were counted");
    assert!(counted <= sent.elapsed() + Duration::from_secs(1), "{counted:?} were counted");
    cache.check();
}

#[test]
fn a_restore_keeps_the_order_and_the_sizes_with_any_number_of_shards() {
    let old = start(1);
    let file = old.dir().join("file");
    let names = ["pages", "fragments"];
    names.iter().for_each(|name| Cache(&old, name).fill());
    old.run(&["backup", text(&file)]).ok();

    for shards in [4, 1, 7] {
        let mut new = Members::joining(1, shards);
        let (name, data, number) = (new.name(0), new.data(0), shards.to_string());
        let words = ["restore", text(&file), "--name", &name, "--data", text(&data)];
        run_ring(&[&words[..], &["--shards", &number]].concat()).ok();
        new.start_all();
        names.iter().for_each(|name| Cache(&new, name).check());
    }
}

#[test]
fn a_restored_partition_keeps_its_latest_budget_and_which_keys_are_evictable() {
    let members = start(1);
    let (cache, copy) = (Cache(&members, "cache"), Cache(&members, "copy"));
    let file = members.dir().join("file");
    cache.put("small-budget", 1, "--ttl 1h --max-bytes 1KiB");
    cache.put("large-budget", 1, "--ttl 1h --max-bytes 1MiB");
    cache.put("session", 20, "--ttl 1h");
    cache.kv("increment count --expires-at 2200-01-01T00:00Z --max-bytes 3KiB").ok();
    members.run(&["backup", text(&file)]).ok();

    members.run(&["restore", text(&file), "--partition", "cache", "--into", "copy"]).ok();
    assert_eq!(copy.keys(), "count large-budget session small-budget");
    copy.put("count", 3, "--keep-ttl");
    assert_eq!(copy.keys(), "count session");
    copy.put("new", 16, EVICTABLE);
    assert_eq!(copy.keys(), "new session");
}

#[test]
fn a_recovery_keeps_the_order_and_the_sizes() {
    let mut old = start(3);
    // Every write now needs the member that is recovered.
    old.kill(0);
    Cache(&old, "cache").fill();
    old.kill(1);
    old.kill(2);

    let mut new = Members::joining(1, 4);
    let (left, name, data) = (old.data(2), new.name(0), new.data(0));
    run_ring(&["recover", text(&left), "--name", &name, "--data", text(&data)]).ok();
    run_ring(&["fsck", text(&data)]).ok();
    new.start_all();
    Cache(&new, "cache").check();
}
