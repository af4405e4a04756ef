//! Real processes share a member: other users, forks, a failing disk, growth, and the command.

mod containers;
mod growth;
mod processes;
mod terminals;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use tests::native;
use tests::packages::{build_node_package, has_node, library_path_without_cargo, python};
use tests::program::{Exit, Program, ring, run_ring};
use tests::skip::{skip, skip_unless_linux};

use self::processes::{Fixture, Process, SECRET, call_all, http, until, wait_ready};

#[test]
fn sixty_four_processes_open_a_new_directory_and_get_one_cluster() {
    let Some(fixture) = Fixture::new("sixty_four_processes_open_a_new_directory") else { return };
    let mut all: Vec<Process> = (0..64).map(|_| fixture.start(0, &[])).collect();
    assert_one_cluster(&mut all);

    let outputs: Vec<String> = all.iter().map(|process| process.program.output()).collect();
    let lines = || outputs.iter().flat_map(|output| output.lines());
    let starts = lines().filter(|line| line.contains("started") && line.contains("data-0"));
    assert_eq!(starts.count(), 1, "{outputs:#?}");
    let warnings = lines().filter(|line| line.starts_with("log 1") || line.starts_with("log 2"));
    // Only the machine's speed decides whether a process reports its wait for the host.
    let warnings = warnings.filter(|line| !line.contains("cannot connect: retrying"));
    assert_eq!(warnings.collect::<Vec<_>>(), [""; 0]);
    // A process logs about 8 lines, and the host one more for each. None logs the others' arrival.
    let count = lines().filter(|line| line.starts_with("log")).count();
    assert!(count <= 16 * all.len(), "{count} lines, such as {}", outputs[0]);
}

#[test]
fn no_cached_read_is_stale_through_kills_and_pauses() {
    let test = "no_cached_read_is_stale_through_kills_and_pauses";
    if Fixture::new(test).is_none() || cfg!(not(target_os = "linux")) {
        return skip(test, "it needs Linux and a C compiler");
    }
    assert!(tests::fresh_reads::check(&[tests::library::libraries()], 0) > 0, "no read has hit");
}

#[test]
fn three_languages_share_a_directory_with_a_long_path() {
    let test = "three_languages_share_a_directory_with_a_long_path";
    let (Some(fixture), true, Some(python)) = (Fixture::new(test), has_node(test), python(test))
    else {
        return;
    };
    let data = format!("{:x<200}", fixture.data(0));
    let package = fixture.path("libring");
    build_node_package(Path::new(&package));
    let mut node = Command::new("node");
    node.args(["-e", NODE_PROGRAM, &package, &data]);
    let mut python = Command::new(python);
    python.args(["-c", PYTHON_PROGRAM, &data]).env("LD_LIBRARY_PATH", library_path_without_cargo());
    let commands = [fixture.command(&[format!("data={data}")]), node, python];
    let mut all = Vec::from(commands.map(Process::spawn));
    assert_one_cluster(&mut all);
    wait_status(&data, &[], "1 member");

    // Each language hosts in turn.
    for sum in 4..7 {
        let host = call_all(&mut all, "host").iter().position(|is_host| *is_host == 1);
        let mut host = all.remove(host.expect("a call has just succeeded"));
        assert_eq!(host.call("increment"), sum);
        host.end().ok();
        until("a process hosts", || {
            let hosts = call_all(&mut all, "host");
            (hosts.is_empty() || hosts.contains(&1)).then_some(()).ok_or_else(String::new)
        });
    }
}

#[test]
fn another_user_cannot_connect() {
    let Some(fixture) = with_owner("another_user_cannot_connect") else { return };
    let mut owner = fixture.start(0, &user(OWNER));
    assert_eq!(owner.call("increment"), 1);

    for mode in [0o700, 0o755] {
        fs::set_permissions(fixture.data(0), Permissions::from_mode(mode)).expect("it exists");
        fixture.start(0, &user(OWNER + 1)).assert_open_fails(&["data-0", "ermission denied"]);

        // An ordinary client does not examine the directory, so the system must reject it.
        let socket = format!("client=unix:{}/LIBRING.sock", fixture.data(0));
        let mut command = fixture.command(&user(OWNER + 1));
        command.arg(socket);
        let mut client = Process::spawn(command);
        client.send("increment");
        drop(client.program.wait_line("Permission denied"));
    }
    assert_eq!(owner.call("increment"), 2);
}

#[test]
fn root_is_only_a_client_of_the_directory_of_another_user() {
    let Some(fixture) = with_owner("root_is_only_a_client") else { return };
    let data = fixture.data(0);
    let reason = [&*format!("belongs to user {OWNER}"), "no other process does"];
    fixture.start(0, &[]).assert_open_fails(&reason);
    assert_eq!(files(Path::new(&data)), BTreeMap::new());

    let (mut owner, mut root) = (fixture.start(0, &user(OWNER)), fixture.start(0, &[]));
    assert_eq!((owner.call("increment"), root.call("increment")), (1, 2));
    owner.end().ok();
    root.send("increment");
    // This open fails only after the lock has been free for a while, so `root` has seen that too.
    fixture.start(0, &[]).assert_open_fails(&reason);
    let mut owner = fixture.start(0, &user(OWNER));
    assert!(owner.is_host());
    assert_eq!(root.reply(), 3);
    assert!(!root.is_host());

    root.end().ok();
    owner.end().ok();
    let files = files(Path::new(&data));
    assert!(files.values().all(|(user, _)| *user == OWNER), "{:?}", files.keys());
}

#[test]
fn a_takeover_on_the_socket_does_not_wait_for_a_forked_child() {
    let Some(fixture) = with_forks("a_takeover_on_the_socket") else { return };
    take_over_beside_a_child(&fixture, &[], || {});
}

/// The member has a port for connections, one for gossip and one for metrics.
#[test]
fn a_takeover_on_tcp_does_not_wait_for_a_forked_child() {
    let Some(fixture) = with_forks("a_takeover_on_tcp") else { return };
    let metrics = fixture.metrics(0);
    let options = [format!("listen={}", fixture.address(0)), format!("metrics={metrics}")];
    take_over_beside_a_child(&fixture, &options, || wait_ready(&metrics));
}

#[test]
fn the_host_serves_the_metrics_and_health_checks_of_the_member() {
    let Some(fixture) = Fixture::new("the_host_serves_the_metrics") else { return };
    let address = fixture.metrics(0);
    let options = [format!("metrics={address}"), "shards=2".into()];
    let mut all = [(); 3].map(|()| fixture.start(0, &options));
    let assert_served = || {
        wait_ready(&address);
        http(&address, "GET /livez", "", "").expect("the member is live");
        until("the metrics show the member's replicas", || {
            let metrics = http(&address, "GET /metrics", "", "")?;
            let leading = metrics.lines().find_map(|it| it.strip_prefix("ring_replicas_leading "));
            leading.is_some_and(|count| count != "0").then_some(()).ok_or(metrics)
        });
    };
    assert!(all[0].is_host() && !all[1].is_host());
    assert_served();

    all[0].program.kill();
    assert_served();
    assert!(all[1].call("increment") == 1 && !all[2].is_host());
    let [_, second, mut third] = all;
    second.end().ok();
    assert_served();
    assert_eq!(third.call("increment"), 2);
}

#[test]
fn a_member_that_halts_on_a_failed_write_restarts_once_its_disk_works() {
    let test = "a_member_that_halts_on_a_failed_write";
    let Some(faults) = native::faults() else {
        return skip(test, "needs Linux and a C compiler");
    };
    let Some(fixture) = Fixture::new(test) else { return };
    let switch = fixture.path("broken");
    let start = |machine| {
        let mut command = fixture.command(&fixture.with_peers(machine));
        command.args(["expect=3", "shards=2", &format!("data={}", fixture.data(machine))]);
        command.arg(format!("metrics={}", fixture.metrics(machine)));
        command.env("LD_PRELOAD", &faults).env("RING_FAULT_DIR", fixture.data(0));
        command.env("RING_FAULT", "broken").env("RING_FAULT_SWITCH", &switch);
        Process::spawn(command)
    };
    let mut all = [0, 1, 2].map(start);
    assert_eq!(call_all(&mut all, "host"), [1, 1, 1]);
    let [mut host, second, _third] = all;
    wait_ready(&fixture.metrics(0));

    fs::write(&switch, "").expect("the folder is writable");
    assert_eq!(host.call("increment"), 1);
    drop(host.program.wait_line("the shared member cannot run"));
    for sum in 2..=20 {
        assert_eq!(host.call("increment"), sum);
    }
    assert!(http(&fixture.metrics(0), "GET /readyz", "", "").is_err());

    fs::remove_file(&switch).expect("the file exists");
    wait_ready(&fixture.metrics(0));
    second.program.kill();
    assert_eq!(host.call("increment"), 21, "this majority needs the restarted member");
}

#[test]
fn the_directory_of_one_machine_grows_to_three() {
    let Some(fixture) = Fixture::new("the_directory_of_one_machine_grows") else { return };
    let data = fixture.data(0);
    let mut alone = fixture.start(0, &[]);
    assert_eq!(alone.call("increment"), 1);
    let cluster = alone.call("cluster");
    assert_command_works(&fixture, &mut alone, &[], "before");

    let start = |machine| fixture.start(machine, &fixture.with_peers(machine));
    alone.end().ok();
    let mut all = [0, 1, 2].map(start);
    assert_eq!(call_all(&mut all, "cluster"), [cluster; 3]);
    let secret = fixture.path("secret");
    fs::write(&secret, SECRET).expect("the folder is writable");
    let flags = ["--secret-file", &secret];
    let wait_healthy = || wait_status(&data, &flags, "healthy: 3 members, 16 shards, nothing on");
    wait_healthy();
    assert_command_works(&fixture, &mut all[0], &fixture.with_peers(0), "after");
    let mut script = fixture.start(0, &[]);
    assert_eq!(script.call("cluster"), cluster);
    script.end().ok();

    let [first, mut second, _third] = all;
    first.end().ok();
    assert_eq!(second.call("increment"), 4, "the others have the data");
    by_path(&data, &flags, &["status"]).refused(3, &["no process has", "start the service"]);
    let wal = || files(&Path::new(&data).join("log"));
    let before = wal();
    fixture.start(0, &[]).assert_open_fails(&["listen", "has peers", "Start the service"]);
    assert!(wal() == before, "the refused process has changed the WAL");

    let mut first = start(0);
    assert_eq!(first.call("increment"), 5);
    wait_healthy();
    let members = by_path(&data, &flags, &["members"]);
    assert!(members.ok().contains(&fixture.address(0)) && !members.ok().contains("unix:"));
    for copy in ["before", "after"] {
        by_path(&data, &flags, &["kv", "--partition", copy, "get", "visits"]).ok();
    }
}

#[test]
fn the_command_names_a_stopped_host() {
    let Some(fixture) = Fixture::new("the_command_names_a_stopped_host") else { return };
    let mut host = fixture.start(0, &["shards=2".into()]);
    assert_eq!(host.call("increment"), 1);
    host.program.freeze();
    let process = format!(":{}, does not answer", host.program.id());
    run_ring(&["--data", &fixture.data(0), "--timeout", "1s", "status"]).refused(3, &[&process]);
    host.program.thaw();
    host.end().ok();
}

#[test]
fn subcommands_with_their_own_data_flag_keep_it() {
    let Some(fixture) = Fixture::new("subcommands_with_their_own_data_flag") else { return };
    let [data, backup, restored, recovered, dev] =
        ["data-0", "backup", "restored", "recovered", "dev"].map(|name| fixture.path(name));
    let mut host = fixture.start(0, &["shards=2".into()]);
    assert_eq!(host.call("increment"), 1);
    by_path(&data, &[], &["backup", &backup]).ok();
    let address = fixture.address(0);
    by_path(&data, &["--connect", &address], &["status"]).refused(2, &["--data", "--connect"]);
    host.end().ok();
    by_path(&data, &[], &["kv", "get", "visits"]).refused(3, &["no process has", &data]);

    run_ring(&["restore", &backup, "--data", &restored]).ok();
    run_ring(&["recover", "--data", &recovered, &data]).ok();
    by_path(&restored, &[], &["status"]).refused(2, &["not the directory of a shared member"]);
    for dir in [&restored, &recovered] {
        let _member = spawn_ring(&["serve", "--name", "one", "--listen", &address, "--data", dir]);
        until("the member serves the data", || {
            let found = run_ring(&["--connect", &address, "kv", "get", "visits"]);
            (found.stdout.trim() == "1").then_some(()).ok_or(format!("{found:?}"))
        });
    }

    let (_, port) = address.split_once(':').expect("it has a port");
    let mut command = ring();
    command.args(["dev", "-n", "1", "--shards", "1", "--no-ui", "--port", port, "--data", &dev]);
    command.env("XDG_STATE_HOME", fixture.path("state"));
    drop(Program::spawn(command).wait_line("Ctrl-C"));
    assert!(!files(Path::new(&dev)).is_empty());
}

/// Opens the nodes of all processes at once, and increments the counter in each.
fn assert_one_cluster(all: &mut [Process]) {
    let sums = BTreeSet::from_iter(call_all(all, "increment"));
    assert!(sums.iter().copied().eq((1..).take(all.len())), "{sums:?}");
    assert_eq!(BTreeSet::from_iter(call_all(all, "cluster")).len(), 1);
    assert_eq!(call_all(all, "host").iter().sum::<u64>(), 1);
}

/// `assert_serving` checks the member after a child's exit, and after the takeover.
fn take_over_beside_a_child(fixture: &Fixture, options: &[String], assert_serving: impl Fn()) {
    let (mut host, mut next) = (fixture.start(0, options), fixture.start(0, options));
    assert_eq!(host.call("fork exiting"), 1);
    assert_eq!(next.call("increment"), 1, "the member accepts new connections");
    assert!(host.is_host() && !next.is_host());
    assert_serving();

    assert_eq!(host.call("fork lasting"), 1);
    host.program.kill();
    assert_eq!(next.call("increment"), 2);
    assert!(next.is_host());
    assert_serving();
    let output = next.program.output();
    assert!(!output.contains("in use"), "{output}");

    assert!(!host.program.output().contains("the child has ended"));
    assert!(host.end().stdout.contains("the child has ended"));
    assert_eq!(fixture.start(0, options).call("increment"), 3);
}

/// Uses the command on the directory of the first machine, and replaces its host with a process
/// that has `options`. It increments the counter once, and restores it into the partition `copy`.
fn assert_command_works(fixture: &Fixture, host: &mut Process, options: &[String], copy: &str) {
    let (data, secret, backup) = (fixture.data(0), fixture.path("secret"), fixture.path(copy));
    let flags: &[&str] = if options.is_empty() { &[] } else { &["--secret-file", &secret] };
    let run = |words: &[&str]| by_path(&data, flags, words).ok().trim().to_owned();
    wait_status(&data, flags, "16 shards");
    let sum = run(&["kv", "increment", "visits"]);
    run(&["backup", &backup]);
    run(&["restore", &backup, "--partition", "default", "--into", copy]);
    assert_eq!(run(&["kv", "--partition", copy, "get", "visits"]), sum);

    let ui = spawn_ring(&[&["--data", &data, "--timeout", "60s"], flags, &["ui"]].concat());
    let line = ui.wait_line("Console: ");
    let url = line.trim().strip_prefix("Console: http://").expect("an address");
    let (address, token) = url.split_once("/#token=").expect("a token");
    let header = format!("Authorization: Bearer {token}\r\n");
    let key = r#"{"partition": "default", "key": "766973697473"}"#;
    let assert_shown = || {
        let page = http(address, "POST /api/read/key", &header, key).expect("the console works");
        assert!(page.contains(&format!("\"{sum}\"")), "{page}");
    };
    assert_shown();

    let mut next = fixture.start(0, options);
    assert!(!next.is_host());
    host.program.kill();
    assert_shown();
    until("the next process hosts", || next.is_host().then_some(()).ok_or_else(String::new));
    *host = next;
}

/// Waits until `ring status` succeeds and prints `text`.
#[track_caller]
fn wait_status(data: &str, flags: &[&str], text: &str) {
    until(&format!("the status has {text:?}"), || {
        let status = by_path(data, flags, &["status"]);
        let is_done = status.code == Some(0) && status.stdout.contains(text);
        is_done.then_some(()).ok_or(format!("{status:?}"))
    });
}

fn by_path(data: &str, flags: &[&str], words: &[&str]) -> Exit {
    run_ring(&[&["--data", data, "--timeout", "60s"], flags, words].concat())
}

fn spawn_ring(words: &[&str]) -> Program {
    let mut command = ring();
    command.args(words);
    Program::spawn(command)
}

fn with_forks(test: &str) -> Option<Fixture> {
    if skip_unless_linux(test, "/proc") { None } else { Fixture::new(test) }
}

/// A fixture whose first data directory is empty, and belongs to [`OWNER`].
fn with_owner(test: &str) -> Option<Fixture> {
    if !rustix::process::geteuid().is_root() {
        skip(test, "needs root, to run programs as other users");
        return None;
    }
    let fixture = Fixture::new(test)?;
    fs::set_permissions(fixture.folder(), Permissions::from_mode(0o755)).expect("it exists");
    fs::create_dir(fixture.data(0)).expect("the folder is writable");
    chown(fixture.data(0), Some(OWNER), Some(OWNER)).expect("root may do that");
    Some(fixture)
}

fn user(id: u32) -> [String; 1] {
    [format!("user={id}")]
}

/// The owner and the content of everything below a directory, by path.
fn files(dir: &Path) -> BTreeMap<String, (u32, Vec<u8>)> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("the directory exists") {
        let path = entry.expect("the directory can be read").path();
        let metadata = fs::metadata(&path).expect("no process changes the directory");
        let content = if metadata.is_file() { fs::read(&path) } else { Ok(Vec::new()) };
        all.insert(path.display().to_string(), (metadata.uid(), content.expect("it can be read")));
        if metadata.is_dir() {
            all.extend(files(&path));
        }
    }
    all
}

/// This user and the next need no account.
const OWNER: u32 = 61_001;

/// Replies as `shared.c` does. Arguments: the package, the directory.
const NODE_PROGRAM: &str = "
    const [, libring, data] = process.argv;
    require(libring).open({ data, shared: true, timeout: 60000 }).then(async (node) => {
      const replies = {
        increment: () => node.partition('default').increment('visits'),
        cluster: () => node.clusterId(),
        host: () => Number(node.isHost),
      };
      let number = 0;
      for await (const line of require('node:readline').createInterface({ input: process.stdin }))
        console.log(`reply ${++number}: ${await replies[line]()}`);
      await node.close();
    });";

/// Replies as `shared.c` does. Argument: the directory.
const PYTHON_PROGRAM: &str = "
import sys, libring.sync
with libring.sync.open(data=sys.argv[1], shared=True, timeout=60) as node:
    replies = {
        'increment': lambda: node.partition('default').increment('visits'),
        'cluster': lambda: node.cluster_id(),
        'host': lambda: int(node.is_host),
    }
    for number, line in enumerate(sys.stdin, 1):
        print(f'reply {number}: {replies[line.strip()]()}', flush=True)
";
