//! `ring queue`, the queues in `ring status`, and the metrics of queues.

mod celery;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Seek, Write};
use std::path::Path;
use std::time::Instant;

use libring::{Bytes, Data, Job, JobError, JobOptions, Node, Options, WorkerOptions};
use serde_json::{Value, json};
use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tests::program::{Exit, Program};
use tests::skip::skip;

struct Cluster(Members);

impl Cluster {
    fn start() -> Self {
        let mut members = Members::new(1, 2).with_metrics();
        members.start_all();
        Self(members)
    }

    /// Runs a subcommand of `ring queue`.
    fn run(&self, words: &str) -> Exit {
        self.0.run(&["queue"].into_iter().chain(words.split(' ')).collect::<Vec<_>>())
    }

    fn text(&self, words: &str) -> String {
        self.run(words).ok().trim_end().into()
    }

    fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.text(&format!("{words} --json"))).expect("one line of JSON")
    }

    /// Starts a worker of the queue `q` that runs `script`, in which `$0` is `ring`.
    fn work(&self, flags: &str, script: &str) -> Program {
        let mut command = self.0.calling(&[0], &["queue", "work", "q"]);
        let ring = command.get_program().to_owned();
        command.args(flags.split_whitespace()).args(["--", "sh", "-c", script]).arg(ring);
        command.env("RING_JOB_KEY", "inherited");
        Program::spawn(command)
    }
}

#[test]
fn exit_codes_complete_fail_and_postpone_jobs() {
    let cluster = Cluster::start();
    cluster.run("configure q --attempts 2 --backoff none").ok();
    let (done, flaky) = (cluster.text("add q 0 --priority 1"), cluster.text("add q 1 --key k"));
    let dead = cluster.text("add q 65 --key \x1b[2J --priority -1");
    let script = r#"read code; printf 'bad\033[2J' >&2
        echo "$RING_QUEUE $RING_JOB_ID ${RING_JOB_KEY-none} $RING_JOB_ATTEMPT $RING_JOB_PRIORITY"
        exit $code"#;
    let exit = cluster.work("--concurrency 1 --until-done", script).wait_exit();
    let expected = [
        format!("q {done} none 1 1"),
        format!("q {flaky} k 1 0"),
        format!("q {flaky} k 2 0"),
        format!("q {dead} \x1b[2J 1 -1"),
    ];
    let lines: BTreeSet<&str> = exit.ok().lines().collect();
    assert_eq!(lines, expected.iter().map(String::as_str).collect());
    assert!(exit.stderr.contains(&format!("job {dead} failed permanently")), "{exit:?}");

    let job = cluster.json(&format!("job q {dead}"));
    let fields = ["state", "key", "payload", "last_error"].map(|name| job[name].clone());
    assert_eq!(fields, ["dead", "\x1b[2J", "65", "exit code 65: bad\x1b[2J"]);
    for words in [&format!("job q {dead}"), "jobs q --state dead", "jobs q --json"] {
        let text = cluster.text(words);
        assert!(!text.contains('\x1b') && text.contains("[2J"), "{text:?}");
    }
    let line = format!("{flaky}\tdead\t1\tkey=k\tattempts=2\terror=exit code 1: bad\\u{{1b}}[2J");
    assert_eq!(cluster.text("jobs q --key k"), line);

    let status = cluster.0.run(&["status", "--timeout", "60s"]);
    let row = status.ok().lines().skip_while(|line| !line.starts_with("QUEUE")).nth(1);
    let row: Vec<&str> = row.expect("a table of queues").split_whitespace().collect();
    let (workers, row) = row.split_last().expect("columns");
    assert!(["-", "0"].contains(workers), "{workers}: unknown for 15 s after an election");
    assert_eq!(row, ["q", "active", "0", "0", "0", "0", "2", "0", "-", "0"]);
    let metrics = cluster.0.metrics(0);
    assert_eq!(metrics[r#"ring_queue_jobs{queue="q",state="dead"}"#], 2);
    let totals = ["completed_jobs", "failed_attempts", "dead_jobs"];
    let totals = totals.map(|name| metrics[&format!("ring_queue_{name}_total{{queue=\"q\"}}")]);
    assert_eq!(totals, [1, 3, 2]);

    cluster.run(&format!("job q {done}")).refused(1, &["no job", "no longer kept"]);
    assert_eq!(cluster.text("retry q --dead"), "retried 2");
    cluster.run(&format!("retry q {dead}")).refused(1, &["is waiting"]);
    assert_eq!(cluster.text(&format!("remove q {dead}")), "removed");
    cluster.run(&format!("remove q {dead}")).refused(1, &["no job"]);

    // With one command at a time, the second job starts after the first has been postponed.
    let last = cluster.text("add q 0 --priority -5");
    let script = r#"read code; [ $code = 1 ] && exit 75; echo started; sleep 600 & wait"#;
    let worker = cluster.work("--concurrency 1 --postpone 1h", script);
    drop(worker.wait_line("started"));
    cluster.run(&format!("remove q {last}")).refused(5, &["running"]);
    let job = cluster.json(&format!("job q {flaky}"));
    assert_eq!((&job["state"], &job["attempts"]), (&json!("retrying"), &json!(0)));
    let added_ms: u64 = flaky.split('-').next().and_then(|ms| ms.parse().ok()).expect("an id");
    assert!(job["due_ms"].as_u64() > Some(added_ms + 3_600_000), "{job}");
    assert_eq!(cluster.text("destroy q"), "destroyed");
    let exit = worker.wait_exit();
    assert!(exit.code == Some(1) && exit.stderr.contains("\"q\" was destroyed"), "{exit:?}");
}

#[test]
fn a_parent_reads_the_results_of_its_children() {
    let cluster = Cluster::start();
    cluster.run("add q x --ref r").refused(5, &["keep_completed"]);
    cluster.run("configure q --keep-completed 1h --attempts 1").ok();
    cluster.run("add q x y --ref r").refused(2, &["one job"]);
    cluster.run(&format!("add q {}--then sum", "x ".repeat(1000))).refused(5, &["999"]);
    let add = "add q text binary acked large bad --then sum --ref r";
    let parent = cluster.text(add);
    assert_eq!(cluster.json(add), json!({ "id": parent, "duplicate": true }));
    cluster.run("retry q --ref r").refused(1, &["waits for its children"]);
    cluster.run("wait q --ref other").refused(1, &["no job with ref \"other\""]);

    let script = r#"out=$RING_JOB_RESULT_FILE; dirname "$out"
        case $(cat) in
        text) printf '\033[2J\r\n' > "$out";;
        binary) printf '\377\n' > "$out";;
        acked) echo 7 > "$out"; "$0" txn -e "ack $RING_CLAIM" > /dev/null;;
        large) head -c 65537 /dev/zero > "$out";;
        bad) printf 'first\n\033[2J' >&2; exit 3;;
        sum) echo $RING_JOB_CHILDREN $("$0" queue children q --ref $RING_JOB_REF | cut -f2) > "$out"
        esac"#;
    let worker = cluster.work("--until-done", script);
    assert_eq!(cluster.text("wait q --ref r"), "5 completed completed completed dead dead");
    let exit = worker.wait_exit();
    assert_eq!(exit.stderr.matches("ring: ").count(), 2, "{exit:?}");
    let remain: Vec<bool> = exit.ok().lines().map(|dir| Path::new(dir).exists()).collect();
    assert_eq!(remain, [false; 6], "{exit:?}");

    let children = cluster.text("children q --ref r");
    let column = |n| Vec::from_iter(children.lines().filter_map(|line| line.split('\t').nth(n)));
    assert_eq!(column(2), [r"\u{1b}[2J", r"\xff\n", "7"]);
    let [text, binary, _, large, bad] = column(0)[..] else { panic!("{children}") };
    assert_eq!(cluster.text(&format!("wait q {text}")), r"\u{1b}[2J");
    assert_eq!(cluster.run(&format!("wait q {text} --raw")).ok(), "\x1b[2J");
    assert_eq!(cluster.json(&format!("wait q {binary}"))["result_hex"], "ff0a");
    cluster.run(&format!("wait q {large}")).refused(9, &["is dead", "65536 bytes"]);
    let job = cluster.json(&format!("job q {bad}"));
    assert_eq!(job["parent"], parent);
    assert_eq!(job["failures"][0]["stack"], "first\n\x1b[2J");
    assert!(job["failures"][0]["worker"].is_string(), "{job}");
    assert!(cluster.text(&format!("job q {bad}")).ends_with("\n    first\n    \\u{1b}[2J"));
    cluster.run("cancel q --ref r").refused(1, &["is completed"]);
    assert_eq!(cluster.text("remove q --ref r"), "removed");
}

#[test]
fn a_cancelled_command_is_stopped_and_has_not_failed() {
    let cluster = Cluster::start();
    cluster.run("configure q --keep-completed 1h").ok();
    let slow = cluster.text("add q slow --ref slow");
    let fenced = cluster.text("add q fenced");
    let script = r#"if [ $(cat) = fenced ]; then
            "$0" queue cancel q $RING_JOB_ID; exec "$0" txn -e "ack $RING_CLAIM" 2> /dev/null
        fi
        while sleep 0.2; do echo step $((n += 1)) > "$RING_JOB_PROGRESS_FILE"; done 2> /dev/null"#;
    let worker = cluster.work("--until-done", script);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !cluster.text("jobs q").contains("\tref=slow\tprogress=step ") {
        assert!(Instant::now() < deadline, "no progress: {}", worker.output());
    }

    assert_eq!(cluster.text("cancel q --ref slow"), "cancelled");
    cluster.run("wait q --ref slow").refused(10, &["was cancelled"]);
    cluster.run("retry q --ref slow").refused(1, &["was cancelled"]);
    let exit = worker.wait_exit();
    exit.ok();
    let expected = [slow, fenced].map(|id| format!("ring: job {id} was cancelled"));
    assert_eq!(BTreeSet::from_iter(exit.stderr.lines().map(String::from)), expected.into());
    let status = cluster.json("status q");
    assert_eq!([&status["cancelled"], &status["totals"]["failed"]], [2, 0]);
}

#[test]
fn options_keys_and_pauses_are_set_and_shown() {
    let cluster = Cluster::start();
    for words in ["status q", "jobs q", "resume q", "clear q", "destroy q", "retry q --dead"] {
        cluster.run(words).refused(1, &["no queue \"q\""]);
    }
    let flags = "--attempts unlimited --backoff 2s..1m --jitter 0.5 --stall-timeout 1m \
                 --max-running 7 --per-key-concurrency 2 --per-key-rate 3/m,burst=2 --keep-dead 1d";
    cluster.run(&format!("configure q {flags}")).ok();
    cluster.run("configure q --rate 5/s --keep-completed 1h").ok();
    let options = json!({
        "attempts": null,
        "backoff": { "min_ms": 2000, "max_ms": 60_000 },
        "jitter": 0.5,
        "stall_timeout_ms": 60_000,
        "max_running": 7,
        "rate": { "limit": 5, "per_ms": 1000, "burst": 1 },
        "per_key": { "concurrency": 2, "rate": { "limit": 3, "per_ms": 60_000, "burst": 2 } },
        "keep_dead_ms": 86_400_000,
        "keep_completed_ms": 3_600_000,
        "dead_letter": null,
    });
    assert_eq!(cluster.json("status q")["options"], options);
    cluster.run("configure q --jitter 2").refused(5, &["jitter"]);
    cluster.run("configure q --key a --attempts 1").refused(2, &["--attempts"]);
    cluster.run("configure q --concurrency 1").refused(2, &["--key"]);
    cluster.run("add q x --priority 6").refused(5, &["priority"]);
    cluster.run("job q 17").refused(2, &["id of a job"]);

    cluster.run("configure q --key a\x1b --concurrency 4 --rate none").ok();
    cluster.run("pause q --key a\x1b").ok();
    let keys = cluster.text("keys q");
    let row: Vec<&str> = keys.lines().skip(1).flat_map(str::split_whitespace).collect();
    assert_eq!(row, [r"a\u{1b}", "paused", "0", "0", "0", "4", "none", "concurrency,rate"]);
    cluster.run("reset q --key a\x1b").ok();
    assert_eq!(cluster.json("keys q"), json!({ "keys": [] }));

    // More lines arrive at once than one call may add.
    let file = cluster.0.dir().join("lines");
    fs::write(&file, "x\n".repeat(1001)).expect("the temporary directory can be written");
    let input = File::open(&file).expect("just written").into();
    let add = Program::spawn_with_input(cluster.0.calling(&[0], &["queue", "add", "q"]), input);
    assert_eq!(cluster.text("pause q"), "paused");
    assert_eq!(add.wait_exit().ok().lines().count(), 1001);
    assert_eq!(cluster.text("jobs q --limit 300").lines().count(), 300);
    let status = cluster.0.run(&["status", "--timeout", "60s", "--json"]);
    let status: Value = serde_json::from_str(status.ok()).expect("JSON");
    let queues = &status["queues"];
    assert_eq!((&queues["waiting"], &queues["busy"][0]["paused"]), (&json!(1001), &json!(true)));
    assert!(!status["problems"].to_string().contains("queue"), "{status}");
    cluster.run("clear q").ok();
    cluster.run("resume q").ok();
    let queue = &cluster.json("list")["queues"][0];
    assert_eq!((&queue["counts"]["waiting"], &queue["paused"]), (&json!(0), &json!(false)));
}

#[test]
fn a_schedule_adds_jobs_for_a_worker() {
    let cluster = Cluster::start();
    let cron = |expression: &str, zone: &str| {
        let words = ["queue", "schedule", "q", "daily", "x", "--time-zone", zone, "--cron"];
        cluster.0.run(&[&words[..], &[expression]].concat())
    };
    cron("0 9 * *", "UTC").refused(5, &["0 9 * *"]);
    cron("0 9 * * *", "Europe/Parts").refused(5, &["Europe/Parts"]);
    cron("0 9 1 1 *", "Europe/Paris").ok();
    cluster.run("schedule q tick x").refused(2, &["--cron"]);
    cluster.run("schedule q tick hello --every 1s --key k").ok();
    let script = "echo job $(cat) $RING_JOB_KEY $RING_JOB_SCHEDULE $RING_JOB_SCHEDULED_AT";
    let line = cluster.work("", script).wait_line("job hello k tick 2");
    assert!(line.ends_with(".000Z"), "{line}");

    assert_eq!(cluster.text("unschedule q tick"), "unscheduled");
    cluster.run("unschedule q tick").refused(1, &["no schedule \"tick\""]);
    let all = cluster.json("schedules q")["schedules"].clone();
    assert_eq!((&all[0]["cron"], &all[1]), (&json!("0 9 1 1 *"), &Value::Null));
    assert!(cluster.text("schedules q").ends_with("0 9 1 1 * (Europe/Paris)"));
}

/// In the system's files of this test, Tokyo has the rules of UTC.
#[test]
fn a_schedule_follows_the_newer_time_zone_database() {
    let zones = tempfile::tempdir().expect("the temporary directory can be written");
    fs::create_dir(zones.path().join("Asia")).expect("the directory is writable");
    if fs::copy("/usr/share/zoneinfo/UTC", zones.path().join("Asia/Tokyo")).is_err() {
        return skip("a_schedule_follows_the_newer_time_zone_database", "no time zone files");
    }
    let mut members = Members::new(1, 2);
    members.set_env("TZDIR", zones.path());
    members.start_all();
    let cluster = Cluster(members);
    for (release, hour_in_utc) in [("2025b", 15), ("2999a", 0), ("unknown", 15)] {
        fs::write(zones.path().join("+VERSION"), release).expect("the directory is writable");
        cluster.run(&format!("schedule {release} s x --cron @daily --time-zone Asia/Tokyo")).ok();
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let next_ms = loop {
            let listed = cluster.json(&format!("schedules {release}"));
            match listed["schedules"][0]["next_ms"].as_u64() {
                Some(next_ms) => break next_ms,
                None => assert!(Instant::now() < deadline, "no next occurrence: {listed}"),
            }
        };
        assert_eq!(next_ms / 3_600_000 % 24, hour_in_utc, "{release}");
    }
}

#[test]
fn ended_jobs_are_listed_newest_first() {
    let cluster = Cluster::start();
    cluster.run("configure q --keep-completed 1h").ok();
    cluster.run("add q 0 65 0 65 0 65").ok();
    cluster.work("--concurrency 1 --until-done", "read code; exit $code").wait_exit().ok();
    for state in ["dead", "completed"] {
        let list = |flags: &str| cluster.text(&format!("jobs q --state {state}{flags}"));
        let oldest_first = list("");
        let expected: Vec<&str> = oldest_first.lines().rev().collect();
        assert_eq!(expected.len(), 3);
        assert_eq!(list(" --newest-first"), expected.join("\n"));
        assert_eq!(list(" --newest-first --limit 1"), expected[0]);
    }
    for words in ["jobs q --newest-first", "jobs q --newest-first --state waiting"] {
        cluster.run(words).refused(2, &["--state dead"]);
    }
}

#[test]
fn input_is_read_only_up_to_its_limit() {
    let cluster = Cluster::start();
    let path = cluster.0.dir().join("lines");
    let lines = ("x".repeat(100_000) + "\n").repeat(200);
    fs::write(&path, lines).expect("the temporary directory can be written");
    for (words, limit) in [
        ("queue add q --then all --limits batch_bytes=1MiB", "batch_bytes"),
        ("request r --key k --body - --limits body_bytes=1MiB", "body_bytes"),
    ] {
        let command = cluster.0.calling(&[0], &words.split(' ').collect::<Vec<_>>());
        let mut file = File::open(&path).expect("just written");
        let input = file.try_clone().expect("a free descriptor").into();
        Program::spawn_with_input(command, input).wait_exit().refused(5, &[limit]);
        assert!(file.stream_position().expect("a regular file") < 10_000_000, "{words}");
    }
    cluster.run("status q").refused(1, &["no queue"]);
}

#[test]
fn mistaken_input_adds_nothing_unless_lenient() {
    let cluster = Cluster::start();
    let file = cluster.0.dir().join("input");
    let run = |words: &str, text: &str| {
        fs::write(&file, text).expect("the temporary directory can be written");
        let command = cluster.0.calling(&[0], &words.split(' ').collect::<Vec<_>>());
        let input = File::open(&file).expect("just written").into();
        Program::spawn_with_input(command, input).wait_exit()
    };
    let indented = "{\n  \"to\": 1,\n}\n";
    // The comment follows more lines than are read at once.
    let long = format!("{{\"to\": \"{}\"}}\n", "x".repeat(100_000)).repeat(3) + "# end\n";
    let mistakes = [
        ("queue add q", indented, "jq -c", 3),
        ("queue add q --whole", indented, "not one valid JSON value", 1),
        ("queue add q", "```json\n{}\n```\n", "line 1 of stdin is not JSON", 3),
        ("queue add q", &long, "Nothing was written", 4),
        ("queue add q --then all", &long, "Nothing was written", 1),
        ("queue add q --delay 30 m", "", "--delay", 1),
        ("queue add q --key Acme Inc", "a\nb\n", "stdin is then not read", 1),
        ("queue add q x --then {to:ada}", "", "not valid JSON", 1),
        ("queue schedule q s {to:ada} --every 5min", "", "not valid JSON", 1),
        ("topic commit q", &long, "line 4 of stdin", 4),
    ];
    for (words, text, cause, _) in mistakes {
        run(words, text).refused(2, &[cause, "--lenient"]);
    }
    for words in ["queue add q", "queue add q --then all", "topic commit q"] {
        let words: Vec<&str> = words.split(' ').collect();
        cluster.0.run(&words).refused(2, &["/dev/null", "unset variable"]);
    }
    cluster.run("add q x --at 1970-01-22T00:00:00Z").refused(2, &["1973"]);
    assert_eq!(run("queue add q", "").ok(), "", "an empty file is valid");
    assert_eq!(cluster.text("add q -"), "");
    cluster.0.run(&["topic", "range", "q"]).refused(1, &["no such topic"]);

    cluster.run("configure q --keep-completed 1h").ok();
    for (words, text, _, lines) in mistakes {
        let exit = run(&format!("{words} --lenient"), text);
        assert_eq!(exit.ok().lines().count(), lines, "{words}");
    }
}

#[test]
fn a_backup_lists_queues_apart_from_topics() {
    let cluster = Cluster::start();
    cluster.run("add mails a b").ok();
    cluster.run("configure unused --attempts 2").ok();
    cluster.0.run(&["topic", "commit", "events", "c"]).ok();
    let file = cluster.0.dir().join("backup").display().to_string();
    cluster.0.run(&["backup", &file]).ok();

    let listed = cluster.0.run(&["backup", "list", &file, "--json"]);
    let listed: Value = serde_json::from_str(listed.ok()).expect("the output is JSON");
    let items = listed["items"].as_array().expect("a list of items");
    let found = Vec::from_iter(items.iter().map(|it| json!([it["kind"], it["name"], it["logs"]])));
    let expected = json!([["topic", "events", 1], ["queue", "mails", 2], ["queue", "unused", 0]]);
    assert_eq!(json!(found), expected);
}

#[test]
fn a_handler_adds_a_job_without_reading_its_own() {
    let cluster = Cluster::start();
    cluster.run("add q unread").ok();
    cluster.work("--until-done", r#""$0" queue add next follow-up"#).wait_exit().ok();
    assert!(cluster.text("jobs next").contains("follow-up"));
}

#[test]
fn a_bad_line_in_a_pipe_reports_the_jobs_before_it() {
    let cluster = Cluster::start();
    let (reader, mut writer) = io::pipe().expect("two free descriptors");
    let command = cluster.0.calling(&[0], &["queue", "add", "q", "--json"]);
    let add = Program::spawn_with_input(command, reader.into());
    writer.write_all(b"{}\n\n{}\n").expect("the pipe is open");
    drop(add.wait_line("\"id\""));
    writer.write_all(b"{}\n// end\n{}\n").expect("the pipe is open");
    add.wait_exit().refused(2, &["line 5 of stdin", "up to line 3 was written (2 jobs)"]);
    assert_eq!(cluster.text("jobs q").lines().count(), 2);
}

#[test]
fn doubtful_input_is_accepted_with_a_warning() {
    let cluster = Cluster::start();
    let file = cluster.0.dir().join("lines");
    fs::write(&file, b"K\xe4se\n").expect("the temporary directory can be written");
    for (words, lines, warning) in [
        ("queue add q", 1, "is not UTF-8"),
        ("queue schedule q s 1 --cron */45\t*\t*\t*\t*", 1, "use `every`"),
        ("queue schedule q s 1 --cron @yearly", 1, "-01-01T00:00:00Z, "),
    ] {
        let command = cluster.0.calling(&[0], &words.split(' ').collect::<Vec<_>>());
        let input = File::open(&file).expect("just written").into();
        let exit = Program::spawn_with_input(command, input).wait_exit();
        assert!(exit.ok().lines().count() == lines && exit.stderr.contains(warning), "{exit:?}");
    }
    cluster.run("configure q --jitter 20%").refused(2, &["0.2 for 20%"]);
    cluster.run("add q x --priority 1000").refused(2, &["-5 to 5"]);
}

#[tokio::test]
async fn each_queue_has_its_own_series_up_to_a_limit() {
    let listen = Some(String::from("127.0.0.1:0"));
    let options = Options { data: Data::Memory, listen, shards: 2, ..Options::default() };
    let node = Node::open(options).await.expect("a cluster of one");
    let queue = node.queue::<Bytes>("{a\"\\}q");
    let second = queue.clone().with_proc("audit");
    queue.add(Bytes::new()).await.expect("the queue is created");
    second.pause().await.expect("the second queue is created");
    queue.add_with(Bytes::new(), JobOptions::new().key("ada@")).await.expect("it is added");
    let handler = |_: Job| async { Ok::<_, JobError>(()) };
    let worker = queue.work(WorkerOptions::new(), handler).await.expect("the worker starts");
    node.wait_for_procs(&[queue.proc().name()], WAIT_TIMEOUT).await.expect("the jobs complete");
    worker.stop().await;

    let text = node.metrics_text().await.expect("the node is open");
    for line in [
        r#"ring_queue_paused{queue="{a\"\\}q"} 0"#,
        r#"ring_queue_paused{queue="{a\"\\}q",proc="audit"} 1"#,
        r#"ring_queue_wait_seconds{queue="{a\"\\}q",proc="audit"} 0"#,
        r#"ring_queue_jobs{queue="{a\"\\}q",proc="audit",state="waiting"} 2"#,
        r#"ring_queue_completed_jobs_total{queue="{a\"\\}q"} 2"#,
        r#"ring_job_run_seconds_count{queue="{a\"\\}q"} 2"#,
    ] {
        assert!(text.lines().any(|it| it == line), "no {line} in:\n{text}");
    }
    assert!(!text.contains("ada@"), "{text}");

    let mut created = tokio::task::JoinSet::new();
    for number in 0..1010 {
        let queue = node.queue::<Bytes>(&format!("q{number}"));
        created.spawn(async move { queue.add(Bytes::new()).await.expect("the queue is created") });
    }
    created.join_all().await;
    let text = node.metrics_text().await.expect("the node is open");
    let paused = text.lines().filter(|line| line.starts_with("ring_queue_paused{"));
    assert_eq!((paused.clone().count(), paused.collect::<BTreeSet<_>>().len()), (1000, 1000));
    node.close().await.expect("the node closes");
}
