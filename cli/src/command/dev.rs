//! `ring dev`: a whole cluster in this process, on real sockets and disks.

pub(crate) mod members;

use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use clap::Args;
use libring::raw::check_path;
use libring::security::Role;
use libring::{Data, Event, Node, Options, Secret};
use ring_core::config::SHARDS_DEFAULT;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use self::members::{Members, News};
use crate::command::keys::{self, Names as KeyNames};
use crate::command::ui::{self, Console};
use crate::connect::Target;
use crate::connect::dev_state::{self, DevState, Found};
use crate::exit::{Code, Stop, warn};
use crate::flags::{Common, Log, secret};
use crate::output::events::{self, Leaders, Names};
use crate::output::report::{Line, Report};
use crate::output::{self};
use crate::process::{Signals, raise_descriptor_limit, read_keys};

/// `ring dev`.
#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// Number of members [default: 3, or the number stored in the data directory]
    #[arg(
        short = 'n',
        long = "members",
        value_name = "N",
        value_parser = clap::value_parser!(u16).range(1..=9)
    )]
    pub(crate) members: Option<u16>,
    /// Directory for the members' data
    #[arg(long, value_name = "DIR", default_value = ".ring-dev", conflicts_with = "memory")]
    pub(crate) data: PathBuf,
    /// Keep all data in memory; it is lost when the command exits
    #[arg(long)]
    pub(crate) memory: bool,
    /// Port of the first member; the others use the following ports [default: 4701, or the port
    /// stored in the data directory]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// Number of shards [default: 16, or the number stored in the data directory]
    #[arg(long, value_name = "S")]
    pub(crate) shards: Option<u32>,
    /// Encrypt all connections, with keys that are generated and stored beside the data
    #[arg(long, conflicts_with = "memory")]
    pub(crate) tls: bool,
    /// Admit every user of this machine without a secret, or allow a weak secret
    #[arg(long)]
    pub(crate) insecure: bool,
    /// Do not serve the console, the web page about the cluster
    #[arg(long)]
    pub(crate) no_ui: bool,
    /// Port of the console, on 127.0.0.1 [default: any free port]
    #[arg(long, value_name = "PORT", conflicts_with = "no_ui")]
    pub(crate) ui_port: Option<u16>,
    #[command(flatten)]
    pub(crate) log: Log,
}

/// Runs a cluster until a signal arrives or all its members have halted.
pub(crate) async fn run(common: &Common, args: &Dev) -> Result<(), Stop> {
    let mut report = Report::start(&args.log, common.json)?;
    raise_descriptor_limit();
    let plan = Plan::new(common, args)?;
    let mut signals = Signals::new()?;
    report.line("starting", format!("starting {} ...", plan.describe()));

    let (members, news) = tokio::select! {
        opened = Members::open(plan.options()?) => opened?,
        () = signals.stop() => {
            report.line("stopped", "stopped before the cluster came up");
            return Ok(());
        }
    };
    let published = Published::new(&plan);
    let console =
        if args.no_ui { None } else { start_console(common, &plan, &members, args.ui_port).await };
    let ready =
        plan.usage_hint(published.is_found(), common.secret_file.as_deref(), console.as_deref());

    let all_halted = tokio::select! {
        () = follow_all(&members, news, plan.shape.shards, ready, &mut report) => true,
        () = signals.stop() => false,
    };
    drop(published);
    if all_halted {
        return Err(Stop::new(Code::Member, "all members have halted"));
    }
    report.line("stopping", "stopping ...");
    tokio::select! {
        closed = members.close() => closed?,
        () = signals.insist() => {
            return Err(Stop::new(Code::Member, "stopped before all members had closed"));
        }
    }
    report.line(
        "stopped",
        match &plan.data {
            Some(data) => format!(
                "stopped; the data is kept in {}, and the next `ring dev` reuses it",
                data.display()
            ),
            None => String::from("stopped; the data was in memory and is gone"),
        },
    );
    Ok(())
}

/// Serves the console, and returns its address. The cluster keeps running if the console fails to
/// start.
async fn start_console(
    common: &Common,
    plan: &Plan,
    members: &Arc<Members>,
    port: Option<u16>,
) -> Option<String> {
    let target = Target {
        silence: None,
        single_connection: false,
        addresses: plan.addresses(),
        cluster: plan.shape.cluster.clone(),
        keys: plan.client_keys(),
        secret: plan.secret.clone(),
        insecure: plan.insecure,
        dev: None,
    };
    let started =
        ui::start(Console::of_dev(common, target, Arc::clone(members)), port.unwrap_or(0)).await;
    if let Err(Stop::Error { line, .. }) = &started {
        warn(&format!("the cluster runs without its console: {line}"));
    }
    started.ok()
}

/// The configuration of the cluster to start.
#[derive(Debug)]
struct Plan {
    shape: Shape,
    /// The absolute path of the data directory; `None` keeps the data in memory.
    data: Option<PathBuf>,
    /// The CA directory with the keys of all members; `None` without `--tls`.
    keys: Option<PathBuf>,
    secret: Option<Secret>,
    insecure: bool,
}

/// The settings that are fixed when a dev cluster's data is created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Shape {
    cluster: String,
    members: u16,
    port: u16,
    shards: u32,
}

impl Plan {
    /// Combines the command line with the settings stored in the data directory. Writes to the
    /// directory only once the ports are known to be free.
    fn new(common: &Common, args: &Dev) -> Result<Self, Stop> {
        if args.tls && common.secret_file.is_some() {
            let problem = "--tls generates keys, so it conflicts with --secret-file: give only one";
            return Err(Stop::new(Code::Usage, problem));
        }
        if args.tls && common.accept_secret_file.is_some() {
            let problem = "--accept-secret-file needs a main secret, so it conflicts with --tls";
            return Err(Stop::new(Code::Usage, problem));
        }
        let secret = if args.tls { None } else { secret::read(common)? };
        let shards = args.shards.filter(|&shards| shards != 0);
        let requested_shape = |kept: Option<&Shape>| {
            let default = Options::default();
            Shape {
                cluster: common
                    .cluster
                    .clone()
                    .or_else(|| kept.map(|kept| kept.cluster.clone()))
                    .unwrap_or(default.cluster),
                members: args.members.or(kept.map(|kept| kept.members)).unwrap_or(3),
                port: args.port.or(kept.map(|kept| kept.port)).unwrap_or(4701),
                shards: shards.or(kept.map(|kept| kept.shards)).unwrap_or(SHARDS_DEFAULT),
            }
        };
        if args.memory {
            let shape = requested_shape(None);
            shape.check_ports()?;
            shape.check_ui_port(args.ui_port)?;
            return Ok(Self { shape, data: None, keys: None, secret, insecure: args.insecure });
        }
        check_path(&args.data).map_err(|error| Stop::new(Code::Usage, error.to_string()))?;
        let data = std::path::absolute(&args.data)
            .map_err(|e| Stop::io(format!("--data {}", args.data.display()), &e))?;
        let kept = Shape::read(&data)?;
        let shape = requested_shape(kept.as_ref());
        if let Some(kept) = &kept {
            shape.check_against(kept, &data)?;
        }
        shape.check_ports()?;
        shape.check_ui_port(args.ui_port)?;
        if kept.is_none() {
            shape.write(&data).map_err(|e| {
                Stop::new(Code::Member, format!("cannot write {}: {e}", data.display()))
            })?;
        }
        libring::ignore_in_git(&data);
        let keys = if args.tls { Some(shape.keys(&data)?) } else { None };
        Ok(Self { shape, data: Some(data), keys, secret, insecure: args.insecure })
    }

    fn options(&self) -> Result<Vec<Options>, Stop> {
        let members = self.shape.member_list();
        let keys = |name: &str| {
            let dir = self.keys.as_deref().map(|keys| keys::place(keys, Role::Member, name));
            dir.map(|dir| read_keys(&dir)).transpose()
        };
        let options = |(name, _): &(String, String)| {
            Ok(Options {
                name: name.clone(),
                cluster: self.shape.cluster.clone(),
                members: members.clone(),
                data: match &self.data {
                    Some(data) => Data::Dir(data.join(name)),
                    None => Data::Memory,
                },
                shards: self.shape.shards,
                keys: keys(name)?,
                secret: self.secret.clone(),
                insecure: self.insecure,
                ..crate::flags::limits::options()
            })
        };
        members.iter().map(options).collect()
    }

    /// The keys that clients of this cluster use.
    fn client_keys(&self) -> Option<PathBuf> {
        self.keys.as_deref().map(|keys| keys::place(keys, Role::Client, CLIENT))
    }

    fn addresses(&self) -> Vec<String> {
        self.shape.member_list().into_iter().map(|(_, address)| address).collect()
    }

    fn describe(&self) -> String {
        let place = match &self.data {
            Some(data) => format!("data in {}", data.display()),
            None => String::from("data in memory only"),
        };
        format!(
            "cluster \"{}\": {} at {}, {}, {place}{}",
            self.shape.cluster,
            output::count(usize::from(self.shape.members), "member"),
            self.addresses().join(" "),
            events::count_shards(self.shape.shards),
            match (&self.keys, &self.secret) {
                (Some(_), _) => ", TLS",
                (None, Some(_)) => ", TLS with a shared secret",
                (None, None) => "",
            },
        )
    }

    /// Example commands to paste into another shell. `found` is true if such commands find this
    /// cluster through the state file, and so need no `--connect`.
    fn usage_hint(&self, found: bool, secret_file: Option<&Path>, console: Option<&str>) -> String {
        let ring = command_name();
        let mut flags = String::new();
        if !found {
            flags = format!(" --connect {}", self.addresses().join(","));
            if self.shape.cluster != Options::default().cluster {
                flags.push_str(&format!(" --cluster {}", self.shape.cluster));
            }
            if let Some(keys) = self.client_keys() {
                flags.push_str(&format!(" --keys {}", keys.display()));
            }
        }
        let mut shell = String::from("another shell");
        if let Some(file) = secret_file {
            let file = std::path::absolute(file).unwrap_or_else(|_| file.to_path_buf());
            flags.push_str(&format!(" --secret-file {}", file.display()));
        } else if self.secret.is_some() {
            shell.push_str(&format!(" with the same {}", secret::VARIABLE));
        }
        let console = console.map_or_else(String::new, |url| format!("Console: {url}\n\n"));
        format!(
            "ready. Talk to it from {shell}:\n\n  \
             {ring}{flags} kv put greeting hello\n  \
             {ring}{flags} kv get greeting\n  \
             {ring}{flags} kv scan\n  \
             {ring}{flags} status\n  \
             {ring}{flags} bench --seconds 5\n\n\
             {console}Ctrl-C stops it. Events:"
        )
    }
}

impl Shape {
    /// Reads the stored settings; `None` if the directory is new or empty.
    fn read(data: &Path) -> Result<Option<Self>, Stop> {
        let path = data.join(SHAPE_FILE);
        let refuse = |why: String| {
            let text = format!(
                "{}: {why}; choose another --data directory, or remove this one",
                data.display()
            );
            Err(Stop::new(Code::Member, text))
        };
        match fs::read(&path) {
            Ok(text) => match serde_json::from_slice(&text) {
                Ok(shape) => Ok(Some(shape)),
                Err(e) => refuse(format!("its {SHAPE_FILE} is damaged ({e})")),
            },
            Err(e) if e.kind() == ErrorKind::NotFound => match foreign_entry(data) {
                Ok(None) => Ok(None),
                Ok(Some(name)) => {
                    refuse(format!("not empty (it holds {name:?}), and not made by `ring dev`"))
                }
                Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
                Err(e) => refuse(format!("cannot be read ({e})")),
            },
            Err(e) => refuse(format!("{SHAPE_FILE} cannot be read ({e})")),
        }
    }

    /// Stores the settings atomically, before any member writes.
    fn write(&self, data: &Path) -> io::Result<()> {
        fs::create_dir_all(data)?;
        let path = data.join(SHAPE_FILE);
        let aside = data.join(SHAPE_ASIDE);
        let file = fs::File::create(&aside)?;
        serde_json::to_writer(&file, self)?;
        file.sync_all()?;
        fs::rename(&aside, &path)?;
        fs::File::open(data)?.sync_all()
    }

    /// Returns the key directory beside the data, and creates the keys if they are missing.
    fn keys(&self, data: &Path) -> Result<PathBuf, Stop> {
        let dir = data.join(KEYS_DIR);
        if !dir.exists() {
            let names = KeyNames {
                members: self.member_list().into_iter().map(|(name, _)| name).collect(),
                clients: vec![CLIENT.into()],
                days: DEV_DAYS,
                right: None,
            };
            keys::make(&dir, &self.cluster, &names)?;
        }
        Ok(dir)
    }

    /// Checks that the settings match the stored ones, which cannot change.
    fn check_against(&self, kept: &Self, data: &Path) -> Result<(), Stop> {
        let differing = [
            ("-n", kept.members.to_string(), self.members.to_string()),
            ("--port", kept.port.to_string(), self.port.to_string()),
            ("--shards", kept.shards.to_string(), self.shards.to_string()),
            ("--cluster", kept.cluster.clone(), self.cluster.clone()),
        ];
        match differing.into_iter().find(|(_, kept, requested)| kept != requested) {
            None => Ok(()),
            Some((flag, kept, requested)) => Err(Stop::new(
                Code::Usage,
                format!(
                    "{} was made with {flag} {kept}, not {requested}: leave {flag} out, or choose \
                     another --data directory",
                    data.display()
                ),
            )),
        }
    }

    /// Checks that every member's port is free, so that one message can name all busy ports.
    fn check_ports(&self) -> Result<(), Stop> {
        if self.port.checked_add(self.members - 1).is_none() {
            return Err(Stop::new(
                Code::Usage,
                format!("--port {}: no room for {} ports after it", self.port, self.members),
            ));
        }
        let mut taken = Vec::new();
        for (_, address) in self.member_list() {
            match TcpListener::bind(&address) {
                Ok(_) => {}
                Err(e) if e.kind() == ErrorKind::AddrInUse => taken.push(address),
                Err(e) => {
                    return Err(Stop::new(
                        Code::Member,
                        format!("cannot listen on {address}: {e}"),
                    ));
                }
            }
        }
        if taken.is_empty() {
            return Ok(());
        }
        Err(Stop::new(
            Code::Member,
            format!(
                "{} already in use (another `ring dev`?): stop the process that listens there, or \
                 choose another --port (and --data)",
                taken.join(", ")
            ),
        ))
    }

    /// Checks that the console can have the port that the user has chosen.
    fn check_ui_port(&self, port: Option<u16>) -> Result<(), Stop> {
        let Some(address) = port.map(|port| format!("127.0.0.1:{port}")) else { return Ok(()) };
        let remedy = "choose another --ui-port";
        if let Some((name, _)) = self.member_list().iter().find(|(_, other)| *other == address) {
            return Err(Stop::new(Code::Usage, format!("{name} listens on {address}: {remedy}")));
        }
        let unusable =
            |e| Stop::new(Code::Io, format!("cannot listen on {address}: {e}; {remedy}"));
        TcpListener::bind(&address).map(drop).map_err(unusable)
    }

    fn member_list(&self) -> Vec<(String, String)> {
        (0..self.members)
            .map(|k| {
                (format!("dev-{}", k + 1), format!("127.0.0.1:{}", self.port.saturating_add(k)))
            })
            .collect()
    }
}

/// The name of an entry that keeps a directory from counting as empty.
fn foreign_entry(dir: &Path) -> io::Result<Option<String>> {
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if name != SHAPE_ASIDE && !libring::is_placeholder(&name) {
            return Ok(Some(name.to_string_lossy().into_owned()));
        }
    }
    Ok(None)
}

/// The state file, while this process owns it.
#[derive(Debug)]
struct Published(Option<(DevState, PathBuf)>);

impl Published {
    /// Publishes the cluster's addresses for other shells, and warns the user if that fails.
    fn new(plan: &Plan) -> Self {
        let Some(path) = dev_state::path() else {
            warn("neither XDG_STATE_HOME nor HOME is set: other commands need --connect");
            return Self(None);
        };
        if let Found::Running(other) = dev_state::find(&path) {
            warn(&format!(
                "another `ring dev` runs (process {}): commands without --connect use that cluster",
                other.pid
            ));
            return Self(None);
        }
        let cluster = plan.shape.cluster.clone();
        let state = DevState::of_this_process(
            cluster,
            plan.addresses(),
            plan.data.clone(),
            plan.client_keys(),
        );
        let state = DevState { has_secret: plan.secret.is_some(), ..state };
        match state.write(&path) {
            Ok(()) => Self(Some((state, path))),
            Err(e) => {
                warn(&format!(
                    "cannot write {} ({e}): other commands need --connect",
                    path.display()
                ));
                Self(None)
            }
        }
    }

    fn is_found(&self) -> bool {
        self.0.is_some()
    }
}

impl Drop for Published {
    fn drop(&mut self) {
        if let Some((state, path)) = &self.0
            && let Err(e) = state.remove(path)
        {
            warn(&format!("cannot remove {}: {e}", path.display()));
        }
    }
}

/// Prints the members' events until all have halted. Prints `ready` once every shard has a leader,
/// so that the user's next command works.
async fn follow_all(
    members: &Members,
    mut news: mpsc::Receiver<News>,
    shards: u32,
    ready: String,
    report: &mut Report,
) {
    let nodes = members.running();
    let names = nodes.first().map_or_else(Names::default, |node| Names::of(&node.members()));
    let mut leaders = Leaders::default();
    let mut ready = Some(ready);
    // The first check is immediate, because elections may have ended before this process subscribed
    // to events.
    let mut looked = false;
    let mut looks = tokio::time::interval(LOOK_AGAIN);
    let mut repeats = events::Repeats::default();
    loop {
        let next = tokio::select! {
            next = news.recv() => next,
            line = repeats.withheld() => {
                report.event(&indented(line));
                continue;
            }
            _ = looks.tick(), if ready.is_some() => {
                if std::mem::replace(&mut looked, true) {
                    report.line("electing", format!(
                        "electing leaders: {} of {} have one",
                        leaders.count(),
                        events::count_shards(shards)
                    ));
                }
                note_present(&nodes, &mut leaders).await;
                ready = ready.filter(|ready| !announce(ready, &leaders, shards, report));
                continue;
            }
            () = tokio::time::sleep(events::GATHER), if ready.is_none() && leaders.has_news() => {
                for line in leaders.emit(&names) {
                    report.line(events::LEADER_CHANGED, format!("  {line}"));
                }
                continue;
            }
        };
        match next {
            None => return,
            Some(News::Halted { node_name, halt }) => {
                warn(&format!("{node_name} has halted: {halt}"));
                if members.have_all_halted() {
                    return;
                }
            }
            Some(News::Switched(text)) => report.line("member_switched", format!("  {text}")),
            Some(News::Event { event: Event::LeaderChanged { group, term, leader }, .. }) => {
                leaders.note(group, term, leader);
                ready = ready.filter(|ready| !announce(ready, &leaders, shards, report));
            }
            Some(News::Event { event: Event::Up { .. }, .. }) => {}
            Some(News::Event { node_name, event }) => {
                if let Some(line) = repeats.line(&node_name, &event, &names) {
                    report.event(&indented(line));
                }
            }
        }
    }
}

fn indented(line: Line) -> Line {
    Line { text: format!("  {}", line.text), ..line }
}

/// Prints `ready` if every shard has a leader.
fn announce(ready: &str, leaders: &Leaders, shards: u32, report: &mut Report) -> bool {
    let all = u32::try_from(leaders.count()) == Ok(shards);
    if all {
        report.line("up", ready);
    }
    all
}

/// Records the current leaders.
async fn note_present(nodes: &[Node], leaders: &mut Leaders) {
    for node in nodes {
        // Ignore a member that has halted: the halt is reported separately.
        if let Ok(status) = node.status(node.whoami()).await {
            for replica in &status.groups {
                leaders.note(replica.group, replica.term, replica.leader);
            }
        }
    }
}

/// The name by which the user ran this command, so that pasted lines work.
fn command_name() -> String {
    let called = env::args().next().unwrap_or_default();
    if called.contains('/') { called } else { String::from("ring") }
}

/// The interval at which leaders are checked and progress is printed until the cluster is ready.
const LOOK_AGAIN: Duration = Duration::from_secs(2);
/// The key directory, inside the data directory.
const KEYS_DIR: &str = "keys";
/// The name of the client that gets keys.
const CLIENT: &str = "dev";
/// The validity of the certificates, in days. A long validity is acceptable because the
/// certificates are used only on this machine.
const DEV_DAYS: u32 = 3650;
const SHAPE_FILE: &str = "ring-dev.json";
const SHAPE_ASIDE: &str = "ring-dev.json.new";
