//! The command takes the URL of a service in place of its flags.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use tempfile::TempDir;
use tests::ports::Ports;
use tests::program::{Exit, Program, ring, run_ring};

/// The machines of a service, each with a directory and two ports.
struct Service {
    dir: TempDir,
    ports: Ports,
}

impl Service {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().expect("it is writable"), ports: Ports::reserve(6) }
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.dir.path().display())
    }

    /// The URL of machine `k` of `count`, with many options that do not concern a client.
    fn url(&self, k: usize, count: usize) -> String {
        let members = (0..count).map(|k| format!("&members.m{k}={}", self.ports.address(k)));
        format!(
            "libring://:{SECRET}@{}?name=m{k}&cluster=shop&listen={}&metrics={}&shards=2&tags.a=b,c\
             &limits.history_bytes=4096&limits.cache_bytes=0&log_level=30{}",
            self.path(&format!("m{k}")),
            self.ports.address(k),
            self.ports.address(3 + k),
            members.collect::<String>()
        )
    }
}

fn with_variable(name: &str, url: &str, words: &[&str]) -> Command {
    let mut command = ring();
    command.env(name, url).args(words);
    command
}

/// Runs a command, and checks that its output has no secret.
#[track_caller]
fn run(command: Command) -> Exit {
    let exit = Program::spawn(command).wait_exit();
    assert!(!exit.stdout.contains(SECRET) && !exit.stderr.contains(SECRET), "{exit:?}");
    exit
}

#[track_caller]
fn run_words(words: &[&str]) -> Exit {
    let mut command = ring();
    command.args(words).args(["--timeout", "60s"]);
    run(command)
}

fn serve(url: &str) -> Program {
    Program::spawn(with_variable("RING_DATA", url, &["serve"]))
}

fn stop(member: &Program) {
    member.terminate();
    assert!(!member.wait_exit().ok().contains(SECRET));
}

#[test]
fn one_url_serves_backs_up_checks_and_restores() {
    let service = Service::new();
    let (url, backup) = (service.url(0, 1), service.path("monday.ring"));
    let member = serve(&url);
    drop(member.wait_line("m0 is up"));

    let client = format!("libring://:{SECRET}@{}?cluster=shop", service.ports.address(0));
    assert_eq!(run_words(&["--data", &url, "kv", "put", "k", "v"]).stderr, "");
    for url in [&url, &client] {
        for flag in ["--data", "--connect"] {
            assert_eq!(run_words(&["kv", "get", "k", flag, url]).ok(), "v\n");
        }
        for variable in ["RING_DATA", "RING_CONNECT"] {
            let mut get = with_variable(variable, url, &["kv", "get", "k", "--timeout", "60s"]);
            get.env("RING_SECRET", "other").env("RING_CLUSTER", "other").env("RING_KEYS", "other");
            assert_eq!(run(get).ok(), "v\n");
        }
    }
    assert!(run_words(&["--data", &url, "status"]).ok().contains("m0"));
    let console = Program::spawn(with_variable("RING_CONNECT", &url, &["ui", "--timeout", "60s"]));
    drop(console.wait_line("Console: http://"));
    stop(&console);
    run_words(&["--data", &url, "backup", &backup]).ok();
    stop(&member);

    run_words(&["fsck", &url]).ok();
    fs::remove_dir_all(service.path("m0")).expect("it is writable");
    let advice = run_words(&["restore", &backup, "--data", &url]).ok().to_owned();
    assert!(advice.contains("replace `members.NAME`") && advice.contains("RING_DATA"), "{advice}");
    let url = url.split("&members.").next().expect("a part").to_owned();
    let config = service.path("ring.toml");
    fs::write(&config, format!("data = {url:?}\n")).expect("it is writable");
    let member = Program::spawn(with_variable("RING_CONFIG", &config, &["serve"]));
    drop(member.wait_line("m0 is up"));
    assert_eq!(run_words(&["--data", &url, "kv", "get", "k"]).ok(), "v\n");
    stop(&member);
}

#[test]
fn the_command_of_a_worker_reaches_the_same_cluster() {
    let service = Service::new();
    let url = service.url(0, 1);
    let member = serve(&url);
    drop(member.wait_line("m0 is up"));
    run_words(&["--data", &url, "queue", "add", "q", "x"]).ok();

    let mut worker = ring();
    worker.args(["--data", &url, "queue", "work", "q", "--"]).arg(ring().get_program());
    worker.args(["kv", "put", "k", "v", "--timeout", "60s"]);
    drop(Program::spawn(worker).wait_line("revision"));
    assert_eq!(run_words(&["--data", &url, "kv", "get", "k"]).ok(), "v\n");
}

#[test]
fn a_client_uses_the_peers_of_a_stopped_member_and_never_runs_it() {
    let service = Service::new();
    let members = [0, 1, 2].map(|k| serve(&service.url(k, 3)));
    for member in &members {
        drop(member.wait_line("is up"));
    }
    let url = service.url(0, 3);
    run_words(&["--data", &url, "kv", "put", "k", "v"]).ok();
    stop(&members[0]);

    let _metrics = TcpListener::bind(service.ports.address(3)).expect("the port is free");
    let host = || fs::read(service.path("m0/HOST")).expect("the member was shared");
    let before = host();
    let get = run_words(&["--data", &url, "kv", "get", "k"]);
    assert_eq!(get.ok(), "v\n");
    assert!(get.stderr.contains("the addresses in the URL instead"), "{get:?}");
    assert_eq!(host(), before);
}

#[test]
fn a_status_without_the_secret_does_not_blame_the_cluster_for_its_own_member() {
    let service = Service::new();
    let members = [0, 1, 2].map(|k| serve(&service.url(k, 3)));
    for member in &members {
        drop(member.wait_line("is up"));
    }
    let mut watch = ring();
    watch.args(["--data", &service.path("m0"), "status", "--watch"]);
    let watch = Program::spawn(watch);
    drop(watch.wait_line("healthy: 3 members"));

    members[0].kill();

    let line = watch.wait_line("without the secret this process reaches no other");
    assert!(line.starts_with("ring: "), "{line}");
}

#[test]
fn a_mistake_is_refused_without_the_secret_and_creates_nothing() {
    let service = Service::new();
    let url = service.url(0, 1);
    let local = format!("libring://:{SECRET}@{}", service.path("ring"));
    let client = format!("libring://:{SECRET}@{}", service.ports.address(0));
    let (ampersand, quoted) = (format!("{local}&timeout=3"), format!("\"{local}\""));
    let unexpanded = format!("{local}?cluster=$CLUSTER");
    let mistakes: [(&[&str], &str); 22] = [
        (&["status", "--data", &url, "--cluster", "c"], "cluster, which conflicts with --cluster"),
        (&["status", "--connect", &url, "--secret-file", "s"], "conflicts with --secret-file"),
        (&["status", "--connect", &url, "--keys", "k"], "secret, which conflicts with --keys"),
        (&["status", "--connect", &url, "--data", "d"], "--data conflicts with --connect"),
        (&["status", "--connect", "libring://?memory=true"], "no other process"),
        (&["status", "--connect", &quoted], "--connect: URL: remove the quotes"),
        (&["status", &url], "unexpected argument 'libring://**'"),
        (&["status", "--data", &local], "cannot find"),
        (&["serve", "--data", &url, "--name", "b"], "name, which conflicts with --name"),
        (&["serve", "--data", &url, "--join", "b:1"], "members.m0, which conflicts with --join"),
        (&["serve", "--data", &url, "--limits", "history_bytes=1MiB"], "conflicts with --limits"),
        (&["serve", "--data", &client], "that of a client"),
        (&["serve", "--data", &ampersand], "one ? begins the options"),
        (&["serve", "--data", &unexpanded], "option 'cluster' includes a variable"),
        (&["serve", "--memory", "--connect", &url], "takes a URL in --data"),
        (&["serve", "--memory", "--member", &format!("a={url}")], "takes a URL in --data"),
        (&["serve", "--config", &url], "expected a path"),
        (&["backup", &url], "backup: expected a path, not a URL"),
        (&["keys", "new", &url, "--member", "a"], "expected a path"),
        (&["restore", "file", "--data", &url, "--name", "b"], "conflicts with --name"),
        (&["fsck", &client], "needs a data directory"),
        (&["dev", "--data", &url], "use `ring serve`"),
    ];
    for (words, cause) in mistakes {
        let mut command = ring();
        command.args(words).current_dir(service.dir.path());
        run(command).refused(2, &[cause]);
    }
    let mut named = with_variable("RING_DATA", &url, &["serve"]);
    named.env("RING_NAME", "b");
    run(named).refused(2, &["RING_DATA: the URL sets name, which conflicts with RING_NAME"]);
    run(with_variable("RING_JOIN", &url, &["serve", "--memory"])).refused(2, &["RING_JOIN"]);
    assert!(run(with_variable("RING_CONNECT", &url, &["--help"])).ok().contains("RING_CONNECT"));
    assert_eq!(fs::read_dir(service.dir.path()).expect("it exists").count(), 0);
}

#[test]
fn an_odd_directory_needs_percent_encoding_only_while_it_is_new() {
    let service = Service::new();
    let plain = format!("libring://{}?cluster=$C", service.path("~/a&b"));
    run_ring(&["serve", "--data", &plain]).refused(2, &["percent-encode"]);

    for url in [format!("libring://{}?cluster=%24C", service.path("%7E/a%26b")), plain] {
        let member = serve(&url);
        drop(member.wait_line("is up"));
        run_words(&["--data", &service.path("~/a&b"), "kv", "put", "k", "v"]).ok();
        stop(&member);
    }
}

const SECRET: &str = "3f9c0b7e5a1d48c2b6e0f7a9d3c15e84";
