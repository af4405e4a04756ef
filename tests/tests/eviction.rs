//! Evictable keys and TTLs on real members, through the command: what a stop, a backup and a
//! recovery keep of them.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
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

    fn json(self, words: &str) -> Value {
        serde_json::from_str(self.kv(&format!("{words} --json")).ok()).expect("one line of JSON")
    }

    fn ttl(self, key: &str) -> Duration {
        let found = self.json(&format!("ttl {key}"));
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
fn the_use_of_a_budget_and_whether_a_key_is_evictable_are_shown() {
    let members = start(1);
    let (cache, flags) = (Cache(&members, "cache"), "--ttl 1h --max-bytes 4KiB");
    cache.put("session", 1, "--ttl 1h");
    assert_eq!(cache.json("info")["budget"], Value::Null);
    assert_eq!(cache.kv("info").ok().lines().count(), 2);

    ["a", "b", "c"].iter().for_each(|key| cache.put(key, 2, flags));
    let budget = json!({ "max_bytes": 4096, "bytes": 4096, "keys": 2, "evictions": 1 });
    assert_eq!(cache.json("info")["budget"], budget);
    let info = cache.kv("info");
    let row: Vec<&str> = info.ok().lines().last().unwrap_or_default().split_whitespace().collect();
    assert_eq!(row, ["4.0", "KiB", "4.0", "KiB", "2", "1"], "{info:?}");

    for (key, is_evictable) in [("c", true), ("session", false)] {
        assert_eq!(cache.json(&format!("ttl {key}"))["evictable"], is_evictable);
        let ttl = cache.kv(&format!("ttl {key}"));
        assert_eq!(ttl.stderr.contains("evictable"), is_evictable, "{ttl:?}");
        assert_eq!(ttl.ok().split_whitespace().count(), 1, "{ttl:?}");
    }
}

#[test]
fn expire_and_persist_change_only_the_expiry() {
    let members = start(1);
    let cache = Cache(&members, "cache");
    let old = cache.json(&format!("put page v {EVICTABLE}"))["revision"].clone();
    let new =
        cache.json(&format!("expire page --ttl 2h --expect-revision {old}"))["revision"].clone();
    assert!(cache.ttl("page") > HOUR);
    assert_eq!(cache.json("ttl page")["evictable"], true);

    let current = format!("its revision is {new}");
    cache.kv(&format!("expire page --ttl 1m --expect-revision {old}")).refused(1, &[&current]);
    cache.kv(&format!("persist page --expect-revision {old}")).refused(1, &[&current]);
    cache.kv("expire page").refused(2, &["--ttl or --expires-at", "`persist`"]);
    cache.kv("expire absent --ttl 1h").refused(1, &["no key \"absent\""]);
    cache.kv("persist absent --expect-revision 1").refused(1, &["no such key"]);
    assert!(cache.ttl("page") > HOUR);

    cache.kv("persist page").ok();
    assert_eq!(cache.kv("ttl page").ok(), "never\n");
    cache.kv("put code v --ttl 1h").ok();
    let lines = ["expire cache page --ttl 1h", "persist cache code", "persist cache absent"];
    members.run(&["txn", "-e", &lines.join("\n")]).ok();
    assert!(cache.ttl("page") <= HOUR);
    assert_eq!(cache.kv("ttl code").ok(), "never\n");
    assert_eq!(cache.kv("scan").ok(), "code\tv\npage\tv\n");

    cache.kv("expire page --expires-at 2023-01-01T00:00Z").ok();
    assert_eq!(cache.keys(), "code");
}

#[test]
fn expire_refuses_a_budget_that_is_smaller_than_the_value() {
    let members = start(1);
    let cache = Cache(&members, "cache");
    cache.put("page", 3, "--timeout 60s");

    let in_transaction = ["txn", "-e", "expire cache page --ttl 1h --max-bytes 2KiB"];
    cache.kv("expire page --ttl 1h --max-bytes 2KiB").refused(5, &["budget"]);
    members.run(&in_transaction).refused(5, &["budget"]);
    assert_eq!(cache.kv("ttl page").ok(), "never\n");

    cache.kv("expire page --ttl 1h --max-bytes 3KiB").ok();
    assert_eq!(cache.json("ttl page")["evictable"], true);
}

#[test]
fn a_merge_keeps_newer_keys_and_warns_that_deleted_ones_return() {
    let members = start(1);
    let (sessions, file) = (Cache(&members, "sessions"), members.dir().join("file"));
    sessions.kv("batch --put ada old --put bob old --ttl 1h").ok();
    members.run(&["backup", text(&file)]).ok();
    sessions.kv("clear").ok();
    sessions.kv("batch --put bob new --put eve new").ok();
    let restore = |flags: &[&str]| {
        members.run(&[&["restore", text(&file), "--partition", "sessions"], flags].concat())
    };
    restore(&[]).refused(5, &["--merge", "--replace"]);
    restore(&["--merge", "--replace"]).refused(2, &["--merge", "--replace"]);

    let merged = restore(&["--merge"]);
    assert_eq!(merged.ok(), "merged 1 key into \"sessions\", and kept 1 existing\n");
    assert!(merged.stderr.contains("deleted since the backup have returned"), "{merged:?}");
    assert_eq!(sessions.kv("scan").ok(), "ada\told\nbob\tnew\neve\tnew\n");
    assert!(sessions.ttl("ada") <= HOUR);

    let again = restore(&["--merge", "--json"]);
    let counts = json!({ "partition": "sessions", "written": 0, "kept": 2, "skipped": 0 });
    assert_eq!(serde_json::from_str::<Value>(again.ok()).expect("one line of JSON"), counts);
    assert!(!again.stderr.contains("returned"), "{again:?}");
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
    assert_eq!(copy.json("info")["budget"]["max_bytes"], 3 << 10);
    copy.put("count", 2, "--keep-ttl");
    assert_eq!(copy.keys(), "count session small-budget");
    copy.put("new", 15, EVICTABLE);
    assert_eq!(copy.keys(), "new session small-budget");
    assert_eq!(copy.json("ttl small-budget")["evictable"], true);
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
