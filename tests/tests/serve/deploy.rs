//! Starts members with the arguments and variables of the files in `deploy/`, and checks that a
//! member reports the metrics that the alerts and the dashboard query.
//!
//! Only addresses and paths are replaced. No test needs systemd, a container engine or Kubernetes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;
use tests::WAIT_TIMEOUT;
use tests::ports::Ports;
use tests::program::{Program, install, ring, run_ring};

const UNIT: &str = include_str!("../../../deploy/ring.service");
const UNIT_VARIABLES: &str = include_str!("../../../deploy/ring.env");
const CONTAINERFILE: &str = include_str!("../../../deploy/Containerfile");
const MANIFEST: &str = include_str!("../../../deploy/kubernetes.yaml");
const ALERTS: &str = include_str!("../../../deploy/alerts.yml");
const DASHBOARD: &str = include_str!("../../../deploy/dashboard.json");
const GUIDE: &str = include_str!("../../../docs/guide/deployment.md");

#[test]
fn the_unit_forms_a_cluster() {
    let site = Site::new();
    fs::write(site.dir.path().join("secret"), SECRET).expect("the directory is writable");
    let credential = after(UNIT, "LoadCredential=").next().expect("the unit loads the secret");
    assert!(credential.starts_with("secret:"), "{credential}");
    let launch = |k: usize| {
        let line = after(UNIT, "ExecStart=").next().expect("the unit has a command");
        let file = UNIT_VARIABLES.lines().filter(|line| !line.starts_with('#'));
        let expand = |line: &str| {
            let line = line.replace("%H", &format!("ring-{k}.example.com"));
            assignment(&line.replace("%S", "/var/lib").replace("%d/secret", "/credential"))
        };
        let variables = after(UNIT, "Environment=").chain(file).map(expand).collect();
        Launch { words: line.split(' ').map(String::from).collect(), variables }
    };
    let members = [0, 1, 2].map(|k| site.start(k, &launch(k)));
    for (k, member) in members.iter().enumerate() {
        drop(member.wait_line("of 3 members"));
        site.wait_for(k, "/readyz", member);
    }
    stop(&members);
}

#[test]
fn the_command_prints_the_files() {
    let files = [
        ("alerts.yml", ALERTS),
        ("dashboard.json", DASHBOARD),
        ("ring.env", UNIT_VARIABLES),
        ("accept-secret.conf", include_str!("../../../deploy/accept-secret.conf")),
        ("kubernetes.yaml", MANIFEST),
    ];
    for (name, text) in files {
        assert_eq!(run_ring(&["print", name]).ok(), text);
        assert!(GUIDE.contains(&format!("ring print {name}")), "{name}");
    }
    run_ring(&["print", "alerts"]).refused(2, &["alerts.yml", "ring.service"]);
}

#[test]
fn a_printed_unit_starts_the_command_of_its_virtual_environment() {
    let venv = tempfile::tempdir().expect("the directory is writable");
    let program = venv.path().canonicalize().expect("it exists").join("ring");
    install(ring().get_program(), &program);
    let mut print = Command::new(&program);
    print.env_clear().args(["print", "ring.service"]);
    let exit = Program::spawn(print).wait_exit();
    let start = format!("{} serve", program.display());
    assert_eq!(Vec::from_iter(after(exit.ok(), "ExecStart=")), [start]);
    assert!(after(exit.ok(), "Environment=").eq(after(UNIT, "Environment=")));
}

/// A stop counts towards TTLs only if the clock is right when the member starts.
#[test]
fn the_unit_starts_after_the_clock_is_set() {
    let mut earlier = after(UNIT, "After=").flat_map(str::split_whitespace);
    assert!(earlier.any(|unit| unit == "time-sync.target"));
    assert!(GUIDE.contains("systemctl enable systemd-time-wait-sync"));
}

#[test]
fn the_stateful_set_forms_a_cluster_and_passes_its_probes() {
    let site = Site::new();
    let probe = |kind: &str| {
        let (_, rest) = MANIFEST.split_once(kind).expect("the manifest has the probe");
        let probe = after(rest, "httpGet: {path: ").next().expect("the probe uses HTTP");
        probe.strip_suffix(", port: metrics}").expect("the probe uses the metrics port")
    };
    assert!(MANIFEST.contains("{name: metrics, containerPort: 9701,"));
    assert!(MANIFEST.contains(&format!("mountPath: {}}}", pod(0).variables["RING_DATA"])));

    // A pod that waits for the others must be kept alive, but get no traffic.
    let first = site.start(0, &pod(0));
    site.wait_for(0, probe("startupProbe:"), &first);
    site.wait_for(0, probe("livenessProbe:"), &first);
    let waiting = site.get(0, probe("readinessProbe:")).expect("the port is open");
    assert!(waiting.starts_with("HTTP/1.1 503 "), "{waiting}");

    let members = [first, site.start(1, &pod(1)), site.start(2, &pod(2))];
    for (k, member) in members.iter().enumerate() {
        drop(member.wait_line("of 3 members"));
        site.wait_for(k, probe("readinessProbe:"), member);
    }
    // Run a command with the pod's environment, as `kubectl exec` does.
    let put = Launch { words: [PROGRAM, "kv", "put", "k", "v"].map(String::from).into(), ..pod(1) };
    site.start(1, &put).wait_exit().ok();
    stop(&members);
}

#[test]
fn the_image_starts_a_member_with_every_metric_that_alerts_and_dashboard_query() {
    let site = Site::new();
    let mut launch = image();
    launch.variables.insert("RING_SECRET".into(), SECRET.into());
    let member = site.start(0, &launch);
    site.wait_for(0, "/readyz", &member);
    // The metrics of queues have samples only if a queue exists, and a label only for a named proc.
    launch.words = [PROGRAM, "queue", "add", "q", "x", "--proc", "p"].map(String::from).into();
    launch.variables.insert("RING_CONNECT".into(), "127.0.0.1:4701".into());
    site.start(0, &launch).wait_exit().ok();
    let metrics = site.get(0, "/metrics").expect("the port is open");
    stop(&[member]);

    let has = |name: &str| {
        let mut names = metrics.lines().filter_map(|line| line.split(['{', ' ']).next());
        // This gauge has no sample for 15 s after an election.
        names.any(|known| known == name)
            || (name == "ring_queue_workers" && metrics.contains(&format!("# TYPE {name} gauge")))
    };
    serde_json::from_str::<Value>(DASHBOARD).expect("the dashboard is JSON");
    for file in [ALERTS, DASHBOARD] {
        let words = file.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: Vec<&str> = words.filter(|word| word.starts_with("ring_")).collect();
        assert!(names.len() > 10, "{names:?}");
        for name in names {
            assert!(has(name), "a member has no metric {name}");
        }
        let groups = file.split(" by (").skip(1).filter_map(|rest| rest.split(')').next());
        // Prometheus adds `job` and `instance`.
        for label in groups.flat_map(|labels| labels.split(", ")) {
            let is_known = ["{", ","].iter().any(|at| metrics.contains(&format!("{at}{label}=\"")));
            assert!(is_known || ["job", "instance"].contains(&label), "no label {label}");
        }
    }
}

#[test]
fn the_job_in_the_guide_has_the_security_contexts_of_the_manifest() {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let contexts: Vec<&str> = MANIFEST.split("securityContext:\n").skip(1).collect();
    assert_eq!(contexts.len(), 2);
    for context in contexts {
        for line in context.lines().take_while(|line| indent(line) >= indent(context)) {
            assert!(GUIDE.lines().any(|known| known == line), "the Job lacks {line}");
        }
    }
}

/// The command line and the whole environment of a process.
struct Launch {
    words: Vec<String>,
    variables: BTreeMap<String, String>,
}

/// What a container of the image runs by default.
fn image() -> Launch {
    let words = [list(CONTAINERFILE, "ENTRYPOINT "), list(CONTAINERFILE, "CMD ")].concat();
    Launch { words, variables: after(CONTAINERFILE, "ENV ").map(assignment).collect() }
}

/// What pod `k` runs: the image, with the manifest's arguments and variables.
fn pod(k: usize) -> Launch {
    let mut variables = image().variables;
    let (_, rest) = MANIFEST.split_once(" env:\n").expect("the container has variables");
    let (entries, _) = rest.split_once(" ports:\n").expect("the ports follow the variables");
    for entry in entries.split("- name: ").skip(1) {
        let mut lines = entry.lines().map(str::trim);
        let (name, source) = lines.next().zip(lines.next()).expect("a name and a value");
        let value = match source {
            "valueFrom: {fieldRef: {fieldPath: status.podIP}}" => String::from("10.0.0.1"),
            "valueFrom: {fieldRef: {fieldPath: metadata.name}}" => format!("ring-{k}"),
            "valueFrom: {secretKeyRef: {name: ring, key: secret}}" => String::from(SECRET),
            "valueFrom: {secretKeyRef: {name: ring, key: accept-secret, optional: true}}" => {
                String::from("the next secret of this test")
            }
            plain => plain.strip_prefix("value: ").expect(plain).trim_matches('"').to_owned(),
        };
        let expand = |value: String, (name, with): (&String, &String)| {
            value.replace(&format!("$({name})"), with)
        };
        let value = variables.iter().fold(value, expand);
        variables.insert(name.to_owned(), value);
    }
    Launch {
        words: [list(CONTAINERFILE, "ENTRYPOINT "), list(MANIFEST, "args: ")].concat(),
        variables,
    }
}

/// Three stand-ins for machines. Each has two loopback ports and a directory.
struct Site {
    dir: TempDir,
    ports: Ports,
}

impl Site {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        Self { dir, ports: Ports::reserve(6) }
    }

    /// Starts a process on machine `k`.
    fn start(&self, k: usize, launch: &Launch) -> Program {
        assert_eq!(launch.words[0], PROGRAM);
        let mut command = Command::new(ring().get_program());
        command.args(launch.words[1..].iter().map(|word| self.local(k, word))).env_clear();
        for (name, value) in &launch.variables {
            let parts: Vec<String> = value.split(',').map(|part| self.local(k, part)).collect();
            command.env(name, parts.join(","));
        }
        Program::spawn(command)
    }

    /// Maps an address or path from a deployment file to its local equivalent for machine `k`. An
    /// unknown address or path fails the test.
    fn local(&self, k: usize, value: &str) -> String {
        let path = |name: &str| self.dir.path().join(name).display().to_string();
        let domains = ["example.com", "ring"];
        let is_named =
            |k: &usize| domains.iter().any(|domain| value == format!("ring-{k}.{domain}:4701"));
        match (value, (0..3).find(is_named)) {
            (_, Some(named)) => self.ports.address(named),
            ("0.0.0.0:4701" | "127.0.0.1:4701" | "10.0.0.1:4701", _) => self.ports.address(k),
            ("0.0.0.0:9701" | "127.0.0.1:9701", _) => self.ports.address(3 + k),
            ("/var/lib/ring", _) => path(&k.to_string()),
            ("/credential", _) => path("secret"),
            _ if value.contains([':', '/', '$', '%']) => panic!("unknown address or path: {value}"),
            _ => value.to_owned(),
        }
    }

    /// The whole response of machine `k`'s metrics port, or `None` if it is not open yet.
    fn get(&self, k: usize, path: &str) -> Option<String> {
        let mut socket = TcpStream::connect(self.ports.address(3 + k)).ok()?;
        write!(socket, "GET {path} HTTP/1.1\r\nHost: probe\r\n\r\n").ok()?;
        let mut response = String::new();
        socket.read_to_string(&mut response).ok().map(|_| response)
    }

    /// Probes `member` until it answers with 200.
    fn wait_for(&self, k: usize, path: &str, member: &Program) {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let response = self.get(k, path);
            if response.as_ref().is_some_and(|response| response.starts_with("HTTP/1.1 200 ")) {
                return;
            }
            let is_running = member.exit_within(PROBE_PERIOD).is_none();
            assert!(is_running && Instant::now() < deadline, "{response:?}\n{}", member.output());
        }
    }
}

/// Stops members as systemd and Kubernetes do, and checks that none reported an unknown variable.
fn stop(members: &[Program]) {
    members.iter().for_each(Program::terminate);
    for member in members {
        let exit = member.wait_exit();
        exit.ok();
        assert!(!exit.stderr.contains("unknown variable"), "{exit:?}");
    }
}

/// The rest of each line that begins with `key`.
fn after<'a>(file: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    file.lines().filter_map(move |line| line.trim_start().strip_prefix(key))
}

/// The JSON list of strings that follows `key`.
fn list(file: &str, key: &str) -> Vec<String> {
    serde_json::from_str(after(file, key).next().expect(key)).expect(key)
}

fn assignment(line: &str) -> (String, String) {
    let (name, value) = line.split_once('=').expect(line);
    (name.to_owned(), value.to_owned())
}

const PROGRAM: &str = "/usr/local/bin/ring";
const SECRET: &str = "the secret of this test";
const PROBE_PERIOD: Duration = Duration::from_millis(20);
