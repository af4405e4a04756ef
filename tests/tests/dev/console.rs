//! Tests of the web console's server: its access checks and its API. `tests/console` tests the
//! page.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use libring::{Bytes, Node, Options, ProcSettings, Ttl};
use serde_json::{Value, json};
use tests::WAIT_TIMEOUT;
use tests::program::Program;

use super::User;

/// A console's address and token.
struct Console {
    host: String,
    token: String,
}

impl Console {
    fn of(program: &Program) -> Self {
        let line = program.wait_line("Console: ");
        let url = line.trim().strip_prefix("Console: http://").expect("an address");
        let (host, token) = url.split_once("/#token=").expect("a token");
        Self { host: host.into(), token: token.into() }
    }

    /// Returns the status, the head and the body of the response.
    fn send(&self, start: &str, headers: &[&str], body: &str) -> (u16, String, String) {
        let mut stream = TcpStream::connect(&self.host).expect("the console listens");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a valid timeout");
        let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
        let end = format!("Connection: close\r\nContent-Length: {}\r\n\r\n", body.len());
        let request = format!("{start} HTTP/1.1\r\n{headers}{end}{body}");
        stream.write_all(request.as_bytes()).expect("the console reads");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("the console responds");
        let (head, body) = response.split_once("\r\n\r\n").expect("a head");
        (head[9..12].parse().expect("a status"), head.into(), body.into())
    }

    fn headers(&self) -> [String; 2] {
        [format!("Host: {}", self.host), format!("Authorization: Bearer {}", self.token)]
    }

    fn call(&self, path: &str, arguments: &Value) -> (u16, Value) {
        let [host, token] = self.headers();
        let start = format!("POST /api/{path}");
        let (status, _, body) = self.send(&start, &[&host, &token], &arguments.to_string());
        (status, serde_json::from_str(&body).expect("JSON"))
    }

    fn ok(&self, path: &str, arguments: &Value) -> Value {
        let (status, body) = self.call(path, arguments);
        assert_eq!(status, 200, "{path} {arguments}: {body}");
        body
    }

    fn refused(&self, path: &str, arguments: &Value, status: u16, cause: &str) {
        let (found, body) = self.call(path, arguments);
        assert!(found == status && body.to_string().contains(cause), "{found} {body}");
    }

    /// Reads all pages of a list by following `next`, and returns one field of each row.
    fn walk(&self, list: &str, mut arguments: Value, position: &str, field: &str) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            let page = self.ok(&format!("read/{list}"), &arguments);
            let rows = page["rows"].as_array().expect("rows");
            assert!(rows.len() <= 50, "{list}: {}", rows.len());
            let text = |row: &Value| row.get(field).unwrap_or(row).as_str().map(String::from);
            all.extend(rows.iter().map(|row| text(row).expect("text")));
            if page["next"].is_null() {
                return all;
            }
            arguments[position] = page["next"].clone();
        }
    }
}

impl User {
    fn cluster_of_one(&self) -> (Program, Console) {
        let dev = self.dev(&["--memory", "-n", "1", "--timeout", "30s"]);
        let console = Console::of(&dev);
        (dev, console)
    }

    async fn client(&self) -> Node {
        let join = vec![self.ports.address(0)];
        let options = Options { client: true, join, deadline: WAIT_TIMEOUT, ..Options::default() };
        Node::open(options).await.expect("the cluster runs")
    }
}

#[test]
fn only_its_own_page_can_call_the_console() {
    let user = User::new();
    let (_dev, console) = user.cluster_of_one();
    assert!(console.host.starts_with("127.0.0.1:"), "{}", console.host);
    let [host, token] = console.headers();
    let status = |start, headers: &[&str]| console.send(start, headers, "{}").0;
    let (call, own) = ("POST /api/read/overview", format!("Origin: http://{}", console.host));

    assert_eq!(status(call, &[&host, &token, &own]), 200);
    assert_eq!(status(call, &["Host: localhost:9", &token]), 200, "through a tunnel");
    assert_eq!(status(call, &[&host]), 401);
    assert_eq!(status(call, &[&host, &token[..token.len() - 1]]), 401);
    assert_eq!(status(call, &[&host, &format!("Authorization: Bearer {}", "0".repeat(32))]), 401);
    for origin in ["Origin: http://127.0.0.1:1", "Origin: null"] {
        assert_eq!(status(call, &[&host, &token, origin]), 403, "{origin}");
    }
    for name in ["Host: other.test", "Host: 127.0.0.1.other.test:80", "Host: localhost:x"] {
        assert_eq!((status(call, &[name, &token]), status("GET /", &[name])), (403, 403), "{name}");
    }
    assert_eq!(status("GET /api/write/replay", &[&host, &token]), 405);
    assert_eq!(status("GET /Cargo.toml", &[&host]), 404);
    assert_eq!(console.send(call, &[&host, &token], &" ".repeat((1 << 20) + 1)).0, 413);
    console.refused("read/topics", &json!({ "prefix": "", "typo": 1 }), 400, "typo");
    console.refused("read/replay", &json!({ "topic": "t" }), 400, "unknown variant");
    console.refused("write/member", &json!({ "name": "dev-1", "runs": false }), 400, "--memory");

    let (status, head, page) = console.send("GET /", &[&host], "");
    assert!(status == 200 && head.contains("policy: default-src 'none'"), "{head}");
    assert!(!head.contains("set-cookie") && !page.contains(&console.token));
}

#[test]
fn ring_ui_is_read_only_unless_writes_are_allowed() {
    let user = User::new();
    let dev = user.dev(&["--memory", "-n", "1", "--no-ui"]);
    drop(dev.wait_line("Ctrl-C"));
    assert!(!dev.output().contains("Console"));
    user.run(&["kv", "put", "k", "old"]).ok();
    let edit =
        json!({ "partition": "default", "key": "6b", "revision": 1, "value": {"text": "new"} });

    let ui = Program::spawn(user.command(&["ui", "--timeout", "30s"]));
    let console = Console::of(&ui);
    let summary = &console.ok("read/overview", &json!({}))["summary"];
    assert_eq!(summary.as_str(), user.run(&["status"]).ok().lines().next());
    console.refused("write/key", &edit, 403, "--allow-writes");
    let target = json!(["q", null]);
    console.refused("write/retry_dead", &json!({ "target": target }), 403, "--allow-writes");
    let job = json!({ "target": target, "id": "1-0" });
    console.refused("write/cancel_job", &job, 403, "--allow-writes");
    ui.terminate();
    ui.wait_exit().ok();

    let ui = Program::spawn(user.command(&["ui", "--allow-writes", "--timeout", "30s"]));
    let other = Console::of(&ui);
    assert_ne!(other.token, console.token);
    other.ok("write/key", &edit);
    assert_eq!(user.run(&["kv", "get", "k"]).ok(), "new\n");
    other.refused("write/member", &json!({ "name": "dev-1", "runs": false }), 400, "`ring dev`");

    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("it listens").port().to_string();
    user.run(&["ui", "--port", &port]).refused(7, &[&port, "another --port"]);
}

#[tokio::test]
async fn an_edit_loses_no_data() {
    let user = User::new();
    let (_dev, console) = user.cluster_of_one();
    let partition = user.client().await.partition("p");
    let read = |key| console.ok("read/key", &json!({ "partition": "p", "key": key }));
    let edit = |key, seen: &Value| {
        let revision = &seen["revision"];
        json!({ "partition": "p", "key": key, "revision": revision, "value": { "hex": "00fe" } })
    };

    let (key, hour) = (Bytes::from_static(b"\xff"), Duration::from_secs(3600));
    partition.put_with_ttl(key.clone(), "a\r\n", hour).await.expect("a put");
    let seen = read("ff");
    assert_eq!((&seen["label"], &seen["value"]["hex"]), (&json!("\\xff"), &json!("610d0a")));
    console.ok("write/key", &edit("ff", &seen));
    console.refused("write/key", &edit("ff", &seen), 409, "nothing was saved");
    let found = partition.get(key.clone()).await.expect("a get").expect("the key");
    assert_eq!(found.value, b"\x00\xfe"[..]);
    assert!(matches!(partition.ttl(key).await, Ok(Some(Ttl::Left(_)))));

    partition.put("a", vec![b'x'; 8 << 20]).await.expect("a put");
    let seen = read("61");
    assert!(seen["value"]["is_cut"] == true && seen.to_string().len() < 256 << 10);
    console.refused("write/key", &edit("61", &seen), 400, "too long");
    let all = json!({ "partition": "p", "prefix": "" });
    assert_eq!(console.walk("keys", all, "from", "key"), ["61", "ff"]);
}

#[tokio::test]
async fn the_pages_of_each_list_contain_every_row_once() {
    let user = User::new();
    let (_dev, console) = user.cluster_of_one();
    let node = user.client().await;
    let mut names: Vec<String> = (0..120).map(|number| format!("n{number}")).collect();
    let mut writes = tokio::task::JoinSet::new();
    for name in names.clone() {
        let node = node.clone();
        writes.spawn(async move {
            node.partition(&name).put("k", "v").await.expect("a put");
            node.partition("keys").put(name.clone(), "v").await.expect("a put");
            node.topic(&name).commit("r").await.expect("a commit");
            node.topic(&name).proc_with(&name, ProcSettings::new()).create().await.expect("a proc");
        });
    }
    writes.join_all().await;
    names.sort();
    let sorted = |mut rows: Vec<String>| {
        rows.sort();
        rows
    };

    for (prefix, hex) in [("n", "6e"), ("n1", "6e31"), ("n119", "6e313139"), ("x", "78")] {
        let expected: Vec<_> = names.iter().filter(|it| it.starts_with(prefix)).cloned().collect();
        let filter = || json!({ "prefix": prefix });
        assert_eq!(console.walk("topics", filter(), "after", "topic"), expected);
        assert_eq!(sorted(console.walk("partitions", filter(), "after", "")), expected);
        let filter = json!({ "partition": "keys", "prefix": hex });
        assert_eq!(console.walk("keys", filter, "from", "label"), expected);
    }
    assert_eq!(sorted(console.walk("procs", json!({}), "after", "name")), names);
    assert_eq!(console.walk("procs", json!({ "topic": "n1" }), "after", "name"), ["n1"]);

    let ids = node.topic("long").commit_all(names).await.expect("a commit");
    let ids: Vec<String> = ids.iter().rev().map(ToString::to_string).collect();
    assert_eq!(console.walk("records", json!({ "topic": "long" }), "before", "id"), ids);
    assert_eq!(console.ok("read/transactions", &json!({}))["in_doubt"], json!([]));
}

#[test]
fn the_load_of_each_shard_is_listed() {
    let user = User::new();
    let (_dev, console) = user.cluster_of_one();
    let overview = console.ok("read/overview", &json!({}));
    assert_eq!(overview["transfers"], json!([]));
    let load = console.ok("read/load", &json!({}));
    assert_eq!(load["unanswered_members"], json!([]));
    let count = |page: &Value| page["shards"].as_array().expect("a list").len();
    assert_eq!(count(&load), count(&overview));
}

#[test]
fn a_held_lock_is_listed_with_its_holder_and_its_waiters() {
    let user = User::new();
    let (_dev, console) = user.cluster_of_one();
    user.run(&["sem", "create", "s", "1"]).ok();
    let held = user.run(&["sem", "acquire", "s", "--lease", "1h"]);
    let (_, holder) = held.ok().trim().split_once('\t').expect("a token and a holder");
    assert_eq!(console.ok("read/lock", &json!({ "name": "s" }))["holders"][0]["holder"], holder);
    assert_eq!(console.ok("read/lock", &json!({ "name": "other" })), Value::Null);
    let rows = |prefix| console.ok("read/locks", &json!({ "prefix": prefix }))["rows"].take();
    assert_eq!((&rows("s")[0]["name"], rows("r")), (&json!("s"), json!([])));

    let _waiter = Program::spawn(user.command(&["sem", "acquire", "s", "--wait", "1h"]));
    let end = Instant::now() + WAIT_TIMEOUT;
    while rows("")[0]["waiting"] != 1 {
        assert!(Instant::now() < end, "the waiter is not listed");
    }
    assert_eq!(rows("")[0]["holders"][0]["holder"], holder);
}
