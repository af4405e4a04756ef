//! A member and the system that it runs on: file descriptors, signals, names of machines.

mod deploy;
mod memory;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use libring::{Node, Options};
use ring_core::ids::len_u64;
use tempfile::TempDir;
use tests::WAIT_TIMEOUT;
use tests::network::Network;
use tests::ports::Ports;
use tests::program::{Program, ring, run_ring};
use tests::skip::{skip, skip_unless_linux};
use tokio::runtime::Runtime;

/// Wraps a command in a shell that first runs `words`.
fn after(words: &str, command: &Command) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("{words} && exec \"$0\" \"$@\"")]);
    shell.arg(command.get_program()).args(command.get_args());
    with_env_of(shell, command)
}

/// Gives `shell` the environment of `command`.
fn with_env_of(mut shell: Command, command: &Command) -> Command {
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }
    shell
}

fn serve(name: &str, data: &Path, words: &[&str]) -> Command {
    let mut command = ring();
    command.args(["serve", "--name", name, "--shards", "4", "--log", "warn", "--data"]);
    command.arg(data).args(words);
    command
}

/// Unknown peers and clients use up as many file descriptors as they can. The member still writes
/// its data, admits another member, and reports the problem once a minute.
#[test]
fn clients_cannot_take_the_descriptors_that_a_member_needs() {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let ports = Ports::reserve(2);
    let (one, two) = (ports.address(0), ports.address(1));
    let first = serve("a", &dir.path().join("a"), &["--listen", &one]);
    let (first, begin) = (Program::spawn(after("ulimit -n 80", &first)), Instant::now());
    drop(first.wait_line(" is up: "));

    let runtime = Runtime::new().expect("the runtime starts");
    let client = |seconds| {
        let (join, deadline) = (vec![one.clone()], Duration::from_secs(seconds));
        runtime.block_on(Node::open(Options { client: true, join, deadline, ..Options::default() }))
    };
    let writer = client(60).expect("the first client is admitted");
    let connect = |_| TcpStream::connect(&one).expect("the listen backlog has room");
    drop((0..100).map(connect).collect::<Vec<TcpStream>>());
    let clients: Vec<Node> = (0..80).map_while(|_| client(2).ok()).collect();
    assert!((5..60).contains(&clients.len()), "{} clients were admitted", clients.len());
    let second = serve("b", &dir.path().join("b"), &["--listen", &two, "--join", &one]);
    let second = Program::spawn(second);
    drop(second.wait_line(" is up: "));

    // The store writes and opens a new table file for every 16 MiB.
    runtime.block_on(async {
        for key in 0..80 {
            let value = vec![key; 1 << 20];
            let put = writer.partition("p").put(vec![key], value).await;
            put.unwrap_or_else(|error| panic!("{error}: {}", first.output()));
        }
    });
    let (output, minutes) = (first.output(), begin.elapsed().as_secs() / 60);
    let warnings = output.matches("raise the limit").count();
    assert!(warnings >= 1 && len_u64(warnings) <= minutes + 1, "{output}");
    drop((clients, writer));
    first.terminate();
    first.wait_exit().ok();
}

/// A member raises its soft limit of file descriptors to the hard limit, because the usual soft
/// limit is too low.
#[test]
fn a_member_takes_the_descriptors_that_it_may_have() {
    let name = "a_member_takes_the_descriptors_that_it_may_have";
    if skip_unless_linux(name, "/proc") {
        return;
    }
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let ports = Ports::reserve(1);
    let member = serve("a", &dir.path().join("a"), &["--listen", &ports.address(0)]);
    let member = Program::spawn(after("ulimit -Sn 100 && ulimit -Hn 500", &member));
    drop(member.wait_line(" is up: "));
    let limits = fs::read_to_string(format!("/proc/{}/limits", member.id()));
    let limits = limits.expect("the member is running");
    let files = limits.lines().find(|line| line.starts_with("Max open files")).expect("a limit");
    let numbers: Vec<&str> = files.split_whitespace().skip(3).take(2).collect();
    assert_eq!(numbers, ["500", "500"]);
}

/// The `timeout` command and process supervisors send a signal to a process and then to its group.
/// A member shuts down cleanly even if more signals arrive while it closes.
#[test]
fn signals_that_follow_the_first_change_nothing() {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let ports = Ports::reserve(1);
    let stop = |signals: [fn(&Program); 2]| {
        let member = serve("a", &dir.path().join("a"), &["--listen", &ports.address(0)]);
        let member = Program::spawn(member);
        drop(member.wait_line(" is up: "));
        let begin = Instant::now();
        signals[0](&member);
        while member.exit_within(Duration::from_millis(1)).is_none() {
            // A later SIGINT would count as a second Ctrl-C from the user.
            if begin.elapsed() < Duration::from_millis(500) {
                signals[1](&member);
            }
            assert!(begin.elapsed() < WAIT_TIMEOUT, "{}", member.output());
        }
        member.wait_exit().ok();
    };
    for _ in 0..3 {
        stop([Program::terminate, Program::terminate]);
        stop([Program::interrupt, Program::interrupt]);
        stop([Program::interrupt, Program::terminate]);
    }
}

/// One of two members is stopped, so the other reports the loss of a peer and of its majority.
#[test]
fn each_event_is_printed_once_as_text_or_as_json() {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    for format in [&[][..], &["--json"]] {
        let ports = Ports::reserve(2);
        let list = [0, 1].map(|k| format!("m{k}={}", ports.address(k)));
        let words = [&["--member", &list[0], "--member", &list[1]], format].concat();
        let data = |name: &str| dir.path().join(format!("{name}{}", format.len()));
        let [stays, stops] =
            ["m0", "m1"].map(|name| Program::spawn(serve(name, &data(name), &words)));
        drop((stays.wait_line(" is up: "), stops.wait_line(" is up: ")));
        run_ring(&["--connect", &ports.address(0), "--timeout", "1m", "kv", "put", "k", "v"]).ok();
        stops.terminate();
        drop(stays.wait_line("m0 is disconnected from m1"));
        drop(stays.wait_line("no majority"));
        stays.terminate();

        let exit = stays.wait_exit();
        let output = format!("{}{}", exit.ok(), exit.stderr);
        assert_eq!(output.matches("no majority").count(), 1, "{output}");
        assert!(exit.stderr.contains("WARN") && !output.contains("has left"), "{output}");
        for line in output.lines().filter(|_| !format.is_empty()) {
            let object: serde_json::Value = serde_json::from_str(line).expect(line);
            let has = |field: &str| object[field].as_str().is_some_and(|text| !text.is_empty());
            assert!(has("time") && has("level") && has("message"), "{line}");
        }
    }
    let failed = run_ring(&["serve", "--json"]);
    let error: serde_json::Value = serde_json::from_str(&failed.stderr).expect("one JSON line");
    assert_eq!((failed.code, error["level"].as_str()), (Some(2), Some("ERROR")));
}

/// Debian writes a machine's own name into `/etc/hosts` with a loopback address. Three machines
/// with this setup form a cluster by their names, and receive each other's datagrams.
#[test]
fn machines_whose_own_name_leads_to_themselves_form_a_cluster() {
    let test = "machines_whose_own_name_leads_to_themselves_form_a_cluster";
    let network = match Network::new(3) {
        Ok(network) => network,
        Err(why) => return skip(test, &why),
    };
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let keys = dir.path().join("keys").to_string_lossy().into_owned();
    let names = ["node-a", "node-b", "node-c"];
    let words = names.iter().flat_map(|name| ["--member", name]);
    run_ring(&["keys", "new", &keys].into_iter().chain(words).collect::<Vec<_>>()).ok();
    let host = |k: usize| network.address(k).replace(":7400", "");
    let start = |k: usize, words: &[&str]| {
        let mut hosts = format!("127.0.0.1 localhost\n127.0.1.1 {}\n", names[k]);
        for other in (0..3).filter(|other| *other != k) {
            hosts.push_str(&format!("{} {}\n", host(other), names[other]));
        }
        let file = dir.path().join(names[k]);
        fs::write(&file, hosts).expect("the temporary directory can be written");
        let mut member = ring();
        member.args(["serve", "--memory", "--shards", "4", "--log", "warn", "--name", names[k]]);
        member.args(["--metrics", "0.0.0.0:7401", "--probe-interval", "200ms"]).args(words);
        for name in names {
            member.args(["--member", &format!("{name}={name}:7400")]);
        }
        // The mount is private to the namespace.
        let mount = format!("mount --bind '{}' /etc/hosts", file.display());
        Program::spawn(network.inside(k, &after(&mount, &member)))
    };

    start(0, &[]).wait_exit().refused(2, &["127.0.1.1", "keys", "`insecure`"]);
    for with_keys in [false, true] {
        let own = |k: usize| format!("{keys}/members/{}", names[k]);
        let start = |k: usize| match with_keys {
            true => start(k, &["--keys", &own(k)]),
            false => start(k, &["--insecure"]),
        };
        let members: Vec<Program> = (0..3).map(start).collect();
        for (k, member) in members.iter().enumerate() {
            let first = member.wait_line("starting member");
            assert!(first.contains("listens at 0.0.0.0:7400, not at 127.0.1.1:7400"), "{first}");
            drop(member.wait_line(" is up: "));
            wait_for_probes(&format!("{}:7401", host(k)));
        }
    }
}

/// Without a default route, only a second member shows which address of the machine others reach.
#[test]
fn a_first_member_whose_name_leads_to_itself_gossips() {
    let network = match Network::new(2) {
        Ok(network) => network,
        Err(why) => return skip("a_first_member_whose_name_leads_to_itself_gossips", &why),
    };
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let start = |k: usize, first_host: &str, flags: &str| {
        let file = dir.path().join(k.to_string());
        fs::write(&file, format!("{first_host} node-a\n")).expect("the directory is writable");
        let mut member = ring();
        member.args(format!("serve --memory --shards 1 --insecure --log info {flags}").split(' '));
        let mount = format!("mount --bind '{}' /etc/hosts", file.display());
        Program::spawn(network.inside(k, &after(&mount, &member)))
    };
    let first = start(0, "127.0.1.1", "--name a --listen 0.0.0.0:7400 --advertise node-a:7400");
    drop(first.wait_line(" is up: "));

    let host = network.address(0).replace(":7400", "");
    let flags = format!("--name b --listen {} --join node-a:7400", network.address(1));
    let _second = start(1, &host, &flags);
    let line = first.wait_line("the gossip address changed");
    assert!(line.contains(&network.address(0)), "{line}");
}

/// Simulated hosts: processes in separate mount namespaces, each of which resolves names only
/// through a private hosts file. Host `k` is 127.0.0.`k`, and all use the same port.
struct Hosts {
    dir: TempDir,
    ports: Ports,
}

impl Hosts {
    /// Returns `None` and records a skip if this machine does not allow such namespaces.
    fn new(test: &str) -> Option<Self> {
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        fs::write(dir.path().join("nsswitch"), "hosts: files\n")
            .expect("the directory is writable");
        let hosts = Self { dir, ports: Ports::reserve(1) };
        hosts.publish(1, "name", &[]);
        match hosts.command(1, "--version").output() {
            Ok(output) if output.status.success() => return Some(hosts),
            failed => skip(test, &format!("no private hosts file: {failed:?}")),
        }
        None
    }

    /// On `host`, `name` resolves to these hosts in this order, and no other name resolves.
    fn publish(&self, host: u8, name: &str, hosts: &[u8]) {
        let lines: Vec<String> = hosts.iter().map(|k| format!("127.0.0.{k} {name}\n")).collect();
        let file = self.dir.path().join(host.to_string());
        fs::write(file, lines.concat()).expect("the directory is writable");
    }

    /// `ring` on a host, with `PORT` in its arguments replaced.
    fn command(&self, host: u8, line: &str) -> Command {
        let mut command = ring();
        command.args(line.replace("PORT", &self.ports.first().to_string()).split(' '));
        let dir = self.dir.path().display();
        let mount = format!(
            "mount --bind '{dir}/{host}' /etc/hosts && \
             mount --bind '{dir}/nsswitch' /etc/nsswitch.conf && export RESOLV_MULTI=on"
        );
        let shell = after(&mount, &command);
        let mut private = Command::new("unshare");
        private.args(["--map-root-user", "--mount", "sh"]).args(shell.get_args());
        with_env_of(private, &shell)
    }

    /// Starts member `m<host>`.
    fn serve(&self, host: u8, flags: &str) -> Program {
        let line = format!("serve --memory --shards 1 --log info --name m{host} {flags}");
        Program::spawn(self.command(host, &line))
    }

    /// Starts a member with `--expect 3` that joins through a host name, the *join name*. On the
    /// member's host, that name resolves to `hosts`.
    fn expect_three(&self, host: u8, hosts: &[u8]) -> Program {
        self.publish(host, "service", hosts);
        self.serve(host, &format!("--listen 127.0.0.{host}:PORT --expect 3 --join service:PORT"))
    }
}

/// The id of the cluster of a member, once it is up.
fn cluster_of(member: &Program) -> String {
    let line = member.wait_line(" up cluster=");
    line.split(' ').find(|word| word.starts_with("cluster=")).expect("just found").to_owned()
}

/// The kernel delivers a signal to the first process of a container only if it has a handler.
#[test]
fn sigterm_ends_a_command_that_is_process_1() {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--pid", "--fork", "--kill-child"]);
        command
    };
    if !unshare().arg("true").status().is_ok_and(|status| status.success()) {
        return skip("sigterm_ends_a_command_that_is_process_1", "cannot create a PID namespace");
    }
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = silent.local_addr().expect("the socket is bound").to_string();
    let mut command = unshare();
    command.arg(ring().get_program());
    command.args(["--connect", &address, "--timeout", "10m", "kv", "get", "k"]);
    let parent = Program::spawn(with_env_of(command, &ring()));
    let _connection = silent.accept().expect("the command connects");

    let children = format!("/proc/{0}/task/{0}/children", parent.id());
    let child = fs::read_to_string(children).expect("the process is running");
    let sent = Command::new("sh").args(["-c", "kill -TERM $0", child.trim()]).status();
    assert!(sent.is_ok_and(|status| status.success()));
    assert_eq!(parent.wait_exit().code, Some(143));
}

#[test]
fn members_behind_one_name_bootstrap_one_cluster() {
    let Some(hosts) = Hosts::new("members_behind_one_name_bootstrap_one_cluster") else { return };
    // The first three members satisfy `--expect`, but cover only half of the join name's six
    // addresses, so they wait.
    let start = |host| hosts.expect_three(host, &[2, 3, 4, 5, 6, 7]);
    let mut members: Vec<Program> = (2..5).map(start).collect();
    drop(members[0].wait_line("more than half of the addresses"));
    assert!(!members[0].output().contains(" is up: "));
    members.extend((5..8).map(|host| hosts.expect_three(host, &[7, 6, 5, 4, 3, 2])));
    let clusters: BTreeSet<String> = members.iter().map(cluster_of).collect();
    assert_eq!(clusters.len(), 1, "{clusters:?}");
}

/// At first the join name resolves only to each member itself. Later it resolves to all three
/// members, with the member's own address first.
#[test]
fn a_join_name_is_resolved_again() {
    let Some(hosts) = Hosts::new("a_join_name_is_resolved_again") else { return };
    let members: Vec<Program> = (2..5).map(|host| hosts.expect_three(host, &[host])).collect();
    for (member, order) in members.iter().zip([[2, 3, 4], [3, 4, 2], [4, 2, 3]]) {
        drop(member.wait_line("2 of 3 members missing"));
        hosts.publish(order[0], "service", &order);
    }
    let clusters: BTreeSet<String> = members.iter().map(cluster_of).collect();
    assert_eq!(clusters.len(), 1, "{clusters:?}");
}

#[test]
fn a_second_cluster_behind_a_join_name_is_an_error() {
    let Some(hosts) = Hosts::new("a_second_cluster_behind_a_join_name_is_an_error") else { return };
    let members = [2, 3].map(|host| {
        hosts.publish(host, "service", &[host]);
        hosts.serve(host, &format!("--listen 127.0.0.{host}:PORT --expect 1 --join service:PORT"))
    });
    assert_ne!(cluster_of(&members[0]), cluster_of(&members[1]));
    hosts.publish(2, "service", &[2, 3]);
    assert!(members[0].wait_line("a second cluster of this name").contains("ERROR"));
    drop(members[1].wait_line("another cluster of the same name"));
}

/// The name resolves to the joiner's own address, then to a member of another cluster, and only
/// last to the right member.
#[test]
fn clients_and_joiners_try_every_address_of_a_name() {
    let Some(hosts) = Hosts::new("clients_and_joiners_try_every_address_of_a_name") else { return };
    hosts.publish(2, "service", &[2, 3, 4]);
    hosts.publish(3, "service", &[]);
    hosts.publish(4, "service", &[]);
    let other = hosts.serve(3, "--listen 127.0.0.3:PORT --cluster other");
    let first = hosts.serve(4, "--listen 127.0.0.4:PORT");
    drop((cluster_of(&other), cluster_of(&first)));
    let put = hosts.command(2, "--connect service:PORT --timeout 30s kv put k v");
    Program::spawn(put).wait_exit().ok();
    let joiner = hosts.serve(2, "--listen 127.0.0.2:PORT --join service:PORT");
    assert_eq!(cluster_of(&joiner), cluster_of(&first));
}

#[test]
fn a_member_waits_for_its_own_name() {
    let Some(hosts) = Hosts::new("a_member_waits_for_its_own_name") else { return };
    hosts.publish(2, "own", &[]);
    let exit = hosts.serve(2, "--member m2=own:PORT --timeout 1ms").wait_exit();
    assert!(exit.code == Some(6) && exit.stderr.contains("the name does not resolve"), "{exit:?}");

    let member = hosts.serve(2, "--member m2=own:PORT --timeout 60s");
    drop(member.wait_line("does not resolve; waiting"));
    hosts.publish(2, "own", &[2]);
    drop(member.wait_line(" is up: "));
}

/// At first, a member's own name resolves to an old address, on which this test listens.
#[test]
fn datagrams_follow_a_corrected_name() {
    let Some(hosts) = Hosts::new("datagrams_follow_a_corrected_name") else { return };
    let stale = UdpSocket::bind(("127.0.0.9", hosts.ports.first())).expect("the port is reserved");
    stale.set_read_timeout(Some(WAIT_TIMEOUT)).expect("the timeout is not zero");
    hosts.publish(2, "own", &[3]);
    hosts.publish(3, "own", &[9]);
    let scraped = hosts.ports.address(0);
    let flags = format!("--listen 127.0.0.2:PORT --probe-interval 50ms --metrics {scraped}");
    let _first = hosts.serve(2, &flags);
    let second =
        hosts.serve(3, "--listen 127.0.0.3:PORT --advertise own:PORT --join 127.0.0.2:PORT");
    stale.recv(&mut [0; 2048]).expect("the stale address is probed");

    hosts.publish(3, "own", &[3]);
    drop(second.wait_line("the gossip address changed"));
    stale.set_nonblocking(true).expect("the socket is open");
    let probes = || metrics(&scraped)["ring_gossip_probes_total"];
    let (deadline, mut before) = (Instant::now() + WAIT_TIMEOUT, probes());
    while probes() < before + 5 {
        assert!(Instant::now() < deadline, "the stale address is still probed");
        if stale.recv(&mut [0; 2048]).is_ok() {
            before = probes();
        }
    }
}

/// Waits until a member has sent several probes, and asserts that none of them failed.
fn wait_for_probes(address: &str) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let metrics = metrics(address);
        assert_eq!(metrics.get("ring_gossip_probes_failed_total").copied().unwrap_or(0), 0);
        if metrics.get("ring_gossip_probes_total").is_some_and(|probes| *probes > 5) {
            return;
        }
        assert!(Instant::now() < deadline, "{metrics:?}");
    }
}

fn metrics(address: &str) -> BTreeMap<String, u64> {
    let mut socket = TcpStream::connect(address).expect("the metrics port is open");
    write!(socket, "GET /metrics HTTP/1.1\r\n\r\n").expect("the request is sent");
    let mut answer = String::new();
    socket.read_to_string(&mut answer).expect("the response is text");
    let samples = answer.lines().filter_map(|line| line.rsplit_once(' '));
    samples.filter_map(|(name, value)| Some((name.to_owned(), value.parse().ok()?))).collect()
}

#[test]
fn a_member_at_port_0_prints_its_port() {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let start = |name: &str, join: &[&str]| {
        let mut command = serve(name, &dir.path().join(name), &["--listen", "127.0.0.1:0"]);
        command.args(join);
        let member = Program::spawn(command);
        let line = member.wait_line(&format!("{name} has the address "));
        let address = line.split_whitespace().last().expect("the line has words").to_owned();
        (member, address)
    };
    let (_first, one) = start("a", &[]);
    let (_second, two) = start("b", &["--join", &one]);
    let members = run_ring(&["--connect", &two, "--timeout", "1m", "members"]);
    let members = members.ok();
    assert!(members.contains(&one) && members.contains(&two), "{members}");
}
