//! `ring serve`: one member in this process.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use libring::transport::Listening;
use libring::{Data, Detector, Event, Halt, Node, OpenError, Options, Timers};

use crate::exit::{Code, Stop, warn};
use crate::flags::time::parse_duration;
use crate::flags::{Common, Log, Origins, parse_header, parse_member, secret};
use crate::output::events::{self, Leaders, Names, Repeats};
use crate::output::feed::Feed;
use crate::output::report::Report;
use crate::output::{self};
use crate::process::{Signals, raise_descriptor_limit, read_keys};

/// `ring serve`.
#[derive(Debug, Args)]
#[command(after_help = "Each flag has an environment variable: RING_PROBE_INTERVAL for \
    --probe-interval. Separate the values of a list with commas, and write true or false for a \
    flag without a value. A flag overrides its variable, and a variable overrides the file.")]
pub(crate) struct Serve {
    /// TOML file whose keys are the names of these flags; flags override it
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Name of this member; one of the names in the member list
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// An initial member of the cluster; list all of them, including this one, identically on every
    /// member
    #[arg(long = "member", value_name = "NAME=ADDR", value_parser = parse_member)]
    pub(crate) members: Vec<(String, String)>,
    /// Join the cluster of the member at this address; may be given several times, or as a list
    /// with commas
    #[arg(long, value_name = "ADDR", conflicts_with = "members")]
    pub(crate) join: Vec<String>,
    /// Bootstrap the cluster once this number of members have discovered each other through
    /// `--join`; later members join it. Must be the same on all members
    #[arg(long, value_name = "N", conflicts_with = "members")]
    pub(crate) expect: Option<u16>,
    /// Address at which other nodes reach this member [default: its address in `--member`, or its
    /// listen address]
    #[arg(long, value_name = "ADDR")]
    pub(crate) advertise: Option<String>,
    /// This member's share of the shards, relative to the other members' weights [default: 1]
    #[arg(long, value_name = "W")]
    pub(crate) weight: Option<u16>,
    /// A name for the members that may fail together; each shard's replicas are spread over the
    /// zones [default: a zone of its own]
    #[arg(long, value_name = "NAME")]
    pub(crate) zone: Option<String>,
    /// Move a member's replicas to other members after it has been down for this long [default: 5m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) replace_after: Option<Duration>,
    /// Start an election after one to two times this long without a message from the leader; 100ms
    /// to 5s. Members may differ by a factor of at most 2 [default: 500ms]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) election_timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) detector: DetectorArgs,
    /// Address to listen on [default: this member's address in the member list]
    #[arg(long, value_name = "ADDR")]
    pub(crate) listen: Option<String>,
    /// Address on which to serve Prometheus metrics and health checks over HTTP: `/metrics`,
    /// `/readyz` and `/livez`
    #[arg(long, value_name = "ADDR")]
    pub(crate) metrics: Option<String>,
    /// Metadata about this member that other members can read; may be given several times
    #[arg(long = "tag", value_name = "NAME=VALUE", value_parser = parse_header)]
    pub(crate) tags: Vec<(String, String)>,
    /// Disable UDP gossip: a member counts as alive while it is connected. Must be the same on all
    /// members
    #[arg(long)]
    pub(crate) no_gossip: bool,
    /// Data directory of this member, or the libring:// URL of a shared member with its options.
    /// Put a URL with a secret in RING_DATA, because other users can read a command line
    #[arg(long, value_name = "DIR|URL", conflicts_with = "memory")]
    pub(crate) data: Option<PathBuf>,
    /// Keep everything in memory; it is gone when the command ends
    #[arg(long)]
    pub(crate) memory: bool,
    /// On SIGTERM or SIGINT, first leave the cluster, for at most this long; 0 stays a member
    /// [default: 8s with --memory, otherwise 0]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) leave_on_close: Option<Duration>,
    /// If damaged files prevent the start, and every shard commits without this member, move them
    /// aside and join as a new member of the same name; at most once a day
    #[arg(long)]
    pub(crate) replace_if_damaged: bool,
    /// Without keys or a secret, admit other machines and other users, with no encryption or
    /// authentication. With a secret, allow a weak one
    #[arg(long)]
    pub(crate) insecure: bool,
    /// Number of shards of a new cluster; `ring restore --shards` changes it later [default: the
    /// cluster's; 16 if it is new]
    #[arg(long, value_name = "S")]
    pub(crate) shards: Option<u32>,
    /// Replicas of each shard of a new cluster; `ring replicas` changes them later [default: 3]
    #[arg(long, value_name = "R")]
    pub(crate) replication: Option<u32>,
    #[command(flatten)]
    pub(crate) log: Log,
    /// The settings that come from the configuration file or from variables
    #[arg(skip)]
    pub(crate) origins: Origins,
}

/// Timing of the gossip failure detector.
#[derive(Debug, Args)]
pub(crate) struct DetectorArgs {
    /// Gossip: interval between probes; each probe checks one member [default: 1s]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) probe_interval: Option<Duration>,
    /// Gossip: time after which an unanswered probe makes its target a suspect [default: three
    /// quarters of the probe interval]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) probe_timeout: Option<Duration>,
    /// Gossip: suspicion timeout, in probe intervals, once other members confirm the suspicion
    /// [default: 5]
    #[arg(long, value_name = "N")]
    pub(crate) suspicion_min: Option<u32>,
    /// Gossip: multiplier for the suspicion timeout while no other member confirms the suspicion
    /// [default: 6]
    #[arg(long, value_name = "N")]
    pub(crate) suspicion_max: Option<u32>,
    /// Gossip: interval between full exchanges of membership state with another member [default:
    /// 30s]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) sync_interval: Option<Duration>,
}

/// Runs a member until a signal arrives or the member halts.
pub(crate) async fn run(common: &Common, args: &Serve) -> Result<(), Stop> {
    let mut report = Report::start(&args.log, common.json)?;
    raise_descriptor_limit();
    let options = options(common, args)?;
    let mut signals = Signals::new()?;
    let (node_name, is_shared) = (options.name.clone(), options.shared);
    // Errors are ignored here, because opening the node reports any problem with the listen
    // address.
    let listening = tokio::select! {
        listening = await_own_name(&options, common.timeout_or(NAME_TIMEOUT)) => listening,
        () = signals.stop() => return Ok(()),
    };
    report.line("starting", announcement(&options, listening.as_ref()));

    let what = format!("member \"{node_name}\"");
    let Some(node) = open(options, &mut signals, &mut report).await else {
        report.line("stopped", format!("{node_name} stopped before its cluster came up"));
        return Ok(());
    };
    let (node, events) = node.map_err(|e| args.origins.place_open(&e, Stop::open(&what, &e)))?;
    // A shared node is a client of its member, with an id and events of its own.
    let member = node.members().into_iter().find(|member| is_shared && member.name == node_name);
    let observer = if is_shared { "this process" } else { &node_name };
    report.line(
        "up",
        format!(
            "{node_name} is up: {} of {}",
            member.map_or(node.whoami(), |member| member.id),
            output::count(node.members().len(), "member")
        ),
    );
    let chose_port = |at: &Listening| at.addresses.iter().any(|address| address.port() == 0);
    if let Some(address) = node.address().filter(|_| listening.as_ref().is_some_and(chose_port)) {
        report.line("listening", format!("{node_name} has the address {address}"));
    }
    if let Some(address) = node.metrics_address() {
        report.line("metrics", format!("{node_name} serves metrics at http://{address}/metrics"));
    }

    let ended = tokio::select! {
        ended = follow_one(&node, events, observer, &mut report) => ended,
        () = signals.stop() => None,
    };
    if let Some(halt) = ended {
        return Err(Stop::new(Code::of_halt(&halt), format!("{what} has halted: {halt}")));
    }
    report.line("stopping", format!("{node_name} stops"));
    tokio::select! {
        closed = node.close() => closed.map_err(|e| Stop::call(&what, &e))?,
        () = signals.insist() => {
            return Err(Stop::new(Code::Member, format!("{what} was stopped before it had closed")));
        }
    }
    report.line("stopped", format!("{node_name} has stopped"));
    Ok(())
}

/// Resolves the member's listen address. Waits if the host name does not resolve yet: an
/// orchestrator may publish the name only after the process has started.
async fn await_own_name(options: &Options, timeout: Duration) -> Option<Listening> {
    let (begin, mut is_reported) = (Instant::now(), false);
    loop {
        match options.listening().await {
            Err(OpenError::Listen { address, .. })
                if begin.elapsed() < timeout
                    && libring::transport::parse_address(&address).is_ok() =>
            {
                if !std::mem::replace(&mut is_reported, true) {
                    warn(&format!(
                        "{address} does not resolve; waiting up to {}",
                        output::span(timeout)
                    ));
                }
                tokio::time::sleep(NAME_RETRY).await;
            }
            listening => return listening.ok().flatten(),
        }
    }
}

const NAME_TIMEOUT: Duration = Duration::from_secs(30);
const NAME_RETRY: Duration = Duration::from_millis(250);

/// Opens a member, and meanwhile reports peer discovery and refused connections. Returns the member
/// and its further events, or `None` if a signal interrupted the open.
async fn open(
    options: Options,
    signals: &mut Signals,
    report: &mut Report,
) -> Option<Result<(Node, Feed), OpenError>> {
    let node_name = options.name.clone();
    let mut repeats = Repeats::default();
    let on_event = |event: Event| {
        let is_shown = matches!(
            event,
            Event::PeerRefused { .. } | Event::ChangeRefused { .. } | Event::Gathering { .. }
        );
        if is_shown && let Some(line) = repeats.line(&node_name, &event, &Names::default()) {
            report.event(&line);
        }
    };
    tokio::select! {
        biased;
        opened = Feed::open(Node::builder(options), on_event) => Some(opened),
        () = signals.stop() => None,
    }
}

/// Prints a member's events until it halts. Returns `None` if the member has left the cluster.
async fn follow_one(
    node: &Node,
    mut events: Feed,
    node_name: &str,
    report: &mut Report,
) -> Option<Halt> {
    let mut names = Names::of(&node.members());
    let mut leaders = Leaders::default();
    let mut repeats = Repeats::default();
    loop {
        let event = tokio::select! {
            event = events.next() => event,
            line = repeats.withheld() => {
                report.event(&line);
                continue;
            }
            () = tokio::time::sleep(events::GATHER), if leaders.has_news() => {
                for line in leaders.emit(&names) {
                    report.line(events::LEADER_CHANGED, line);
                }
                continue;
            }
        };
        match event {
            None => return Some(node.halted().await),
            Some(Event::LeaderChanged { group, term, leader }) => leaders.note(group, term, leader),
            Some(event) => {
                if let Event::DirectoryChanged { table } = &event {
                    names = Names::of_table(table);
                }
                if let Some(line) = repeats.line(node_name, &event, &names) {
                    report.event(&line);
                }
                if event == Event::Left {
                    return None;
                }
            }
        }
    }
}

pub(crate) fn options(common: &Common, args: &Serve) -> Result<Options, Stop> {
    let default = crate::flags::limits::options();
    let data = match (&args.data, args.memory) {
        (Some(dir), _) => Data::Dir(dir.clone()),
        (None, true) => Data::Memory,
        (None, false) => {
            return Err(Stop::new(
                Code::Usage,
                "configuration: data: missing; give --data DIR, or --memory to keep nothing",
            ));
        }
    };
    let keys = common.keys.as_deref().map(read_keys).transpose();
    let mut timers = default.timers;
    timers.replace_after = args.replace_after.unwrap_or(timers.replace_after);
    if let Some(timeout) = args.election_timeout {
        timers.set_election_timeout(timeout).map_err(|error| {
            let mut line = error.to_string();
            if Timers::default().set_election_timeout(timeout / 1000).is_ok() {
                let meant = timeout.as_secs();
                line.push_str(&format!(". A bare number is seconds: did you mean {meant}ms?"));
            }
            args.origins.place(error.field, Stop::new(Code::Usage, line))
        })?;
    }
    let main = secret::read_main(common).map_err(|stop| args.origins.place("secret_file", stop))?;
    let options = Options {
        timers,
        limits: default.limits,
        detector: detector(&args.detector),
        name: args.name.clone().unwrap_or(default.name),
        cluster: common.cluster.clone().unwrap_or(default.cluster),
        members: args.members.iter().flat_map(split_members).collect(),
        join: args.join.iter().flat_map(|list| split_addresses(list)).collect(),
        expect: args.expect,
        metrics: args.metrics.clone(),
        tags: args.tags.clone(),
        gossip: !args.no_gossip,
        advertise: args.advertise.clone(),
        weight: args.weight.unwrap_or(default.weight),
        zone: args.zone.clone(),
        listen: args.listen.clone(),
        data,
        keys: keys.map_err(|stop| args.origins.place("keys", stop))?,
        secret: secret::with_accepted(common, main, None)
            .map_err(|stop| args.origins.place("accept_secret_file", stop))?,
        replace_if_damaged: Some(args.replace_if_damaged),
        leave_on_close: args.leave_on_close,
        insecure: args.insecure,
        shards: args.shards.unwrap_or(default.shards),
        replication: args.replication.unwrap_or(default.replication),
        ..Options::default()
    };
    let Some(url) = &common.url else { return Ok(options) };
    // The secret already includes that of the URL, and a shared member has its own default.
    let (secret, replace_if_damaged) =
        (options.secret.clone(), args.replace_if_damaged.then_some(true));
    let applied = url.apply(Options { replace_if_damaged, ..options });
    let wrong = |e| args.origins.place("data", Stop::new(Code::Usage, format!("URL: {e}")));
    Ok(Options { secret, ..applied.map_err(wrong)? })
}

/// Splits a list at its commas, if each part is an address. A socket's path may contain a comma.
fn split_addresses(list: &str) -> Vec<String> {
    let parts: Result<_, _> = list.split(',').map(libring::transport::parse_address).collect();
    parts.unwrap_or_else(|_| vec![list.to_owned()])
}

/// Like [`split_addresses`], for `a=ADDR,b=ADDR`, which was parsed as one name and its address.
fn split_members(whole: &(String, String)) -> Vec<(String, String)> {
    let (name, list) = whole;
    let Some((address, others)) = list.split_once(',') else { return vec![whole.clone()] };
    let first = Ok((name.clone(), address.to_owned()));
    let parts = [first].into_iter().chain(others.split(',').map(str::trim).map(parse_member));
    let checked = |part: Result<(String, String), String>| {
        part.ok().filter(|(_, address)| libring::transport::parse_address(address).is_ok())
    };
    parts.map(checked).collect::<Option<_>>().unwrap_or_else(|| vec![whole.clone()])
}

fn detector(args: &DetectorArgs) -> Detector {
    let default = Detector::default();
    let interval = args.probe_interval.unwrap_or(default.probe_interval);
    Detector {
        sync_interval: args.sync_interval.unwrap_or(default.sync_interval),
        suspicion_min: args.suspicion_min.unwrap_or(default.suspicion_min),
        suspicion_max: args.suspicion_max.unwrap_or(default.suspicion_max),
        ..Detector::paced(interval, args.probe_timeout)
    }
}

fn announcement(options: &Options, listening: Option<&Listening>) -> String {
    let mut line =
        format!("starting member \"{}\" of cluster \"{}\"", options.name, options.cluster);
    match &options.data {
        Data::Dir(dir) => {
            let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.clone());
            line.push_str(&format!(", data in {}", dir.display()));
        }
        Data::Memory => line.push_str(", data in memory only"),
    }
    if options.shared {
        line.push_str(", shared with the other processes that open it");
    }
    if options.keys.is_some() {
        line.push_str(", TLS");
    } else if options.secret.is_some() {
        line.push_str(", TLS with a shared secret");
    }
    if options.timers.election_min != Timers::default().election_min {
        line.push_str(&format!(", election timeout {:?}", options.timers.election_min));
    }
    if let Some(listening) = listening {
        line.push_str(&format!("; it {listening}"));
    }
    let others: Vec<String> = options
        .members
        .iter()
        .filter(|(name, _)| *name != options.name)
        .map(|(name, address)| format!("{name} at {address}"))
        .collect();
    if let Some(expect) = options.expect {
        line.push_str(&format!(
            "; {} bootstrap the cluster",
            output::count(expect.into(), "member")
        ));
    }
    if !others.is_empty() {
        line.push_str(&format!("; the others: {}", others.join(", ")));
    }
    line
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::fs;
    use std::time::Duration;

    use super::*;
    use crate::args::{self, Command};

    fn options_of(line: &str) -> Result<Options, Stop> {
        let cli = args::parse(line.split(' ').map(OsString::from))?;
        let Command::Serve(serve) = cli.command else {
            panic!("{line}");
        };
        options(&cli.common, &serve)
    }

    fn refusal(line: &str) -> String {
        match options_of(line).expect_err(line) {
            Stop::Error { code: Code::Usage, line } => line,
            other @ (Stop::Unread | Stop::Silent(_) | Stop::Error { .. }) => {
                panic!("{line}: {other:?}")
            }
        }
    }

    #[test]
    fn flags_win_over_the_file() {
        let path = std::env::temp_dir().join(format!("ring-serve-{}.toml", std::process::id()));
        let text =
            "name = 'b'\ncluster = 'c'\ndata = 'd'\nshards = 8\n[members]\na = 'h:1'\nb = 'h:2'\n";
        fs::write(&path, text).expect("the temporary directory is writable");
        let config = format!("ring serve --config {}", path.display());

        let options = options_of(&config).expect("a good file");
        assert_eq!((options.name.as_str(), options.shards), ("b", 8));
        assert_eq!(options.data, Data::Dir("d".into()));
        let members = [("a", "h:1"), ("b", "h:2")].map(|(n, a)| (n.into(), a.into()));
        assert_eq!(options.members, members);

        let options =
            options_of(&format!("{config} --name a --memory --cluster e")).expect("good flags");
        assert_eq!((options.name.as_str(), options.cluster.as_str()), ("a", "e"));
        assert_eq!(options.data, Data::Memory);

        fs::write(&path, "name = 'a'\n\nadress = 'x'\n")
            .expect("the temporary directory is writable");
        let line = refusal(&config);
        assert!(line.contains(":3: adress: unknown key; did you mean listen?"), "{line}");
        fs::remove_file(&path).expect("the temporary directory is writable");
    }

    #[test]
    fn a_file_can_set_everything_that_flags_can() {
        let path = std::env::temp_dir().join(format!("ring-serve-all-{}.toml", std::process::id()));
        let text = "name = 'b'\nmemory = true\njoin = ['h:1', 'h:2']\nexpect = 3\nlisten = 'h:3'\n\
                    metrics = 'h:4'\nweight = 2\ngossip = false\nreplace_after = '9s'\n\
                    probe_interval = '200ms'\nsuspicion_min = 2\nsuspicion_max = 3\nsync_interval \
                    = '4s'\n\
                    [tags]\nzone = 'a'\nrack = '7'\n";
        fs::write(&path, text).expect("the temporary directory is writable");
        let config = format!("ring serve --config {}", path.display());
        let flags = "ring serve --name b --memory --join h:1 --join h:2 --expect 3 --listen h:3 \
                     --metrics h:4 --weight 2 --no-gossip --replace-after 9s --probe-interval \
                     200ms --suspicion-min 2 --suspicion-max 3 --sync-interval 4s --tag rack=7 \
                     --tag zone=a";
        for line in [config.as_str(), flags] {
            let options = options_of(line).expect(line);
            assert_eq!(options.expect, Some(3), "{line}");
            assert_eq!(options.metrics.as_deref(), Some("h:4"), "{line}");
            assert_eq!((options.weight, options.gossip), (2, false), "{line}");
            assert_eq!(options.timers.replace_after, Duration::from_secs(9), "{line}");
            let ms = Duration::from_millis;
            let detector = Detector {
                suspicion_min: 2,
                suspicion_max: 3,
                sync_interval: ms(4000),
                ..Detector::paced(ms(200), Some(ms(150)))
            };
            assert_eq!(options.detector, detector, "{line}");
            let tags = [("rack", "7"), ("zone", "a")].map(|(k, v)| (k.into(), v.into()));
            assert_eq!(options.tags, tags, "{line}");
            assert_eq!(options.join, ["h:1", "h:2"], "{line}");
        }
        let options = options_of(&format!("{config} --tag zone=b")).expect("good flags");
        assert_eq!(options.tags, [("zone".into(), "b".into())]);
        fs::write(&path, "memory = true\nreplace_after = '3w'\n")
            .expect("the directory is writable");
        assert!(refusal(&config).contains(":2: replace_after: \"3w\": the unit must be"));
        fs::remove_file(&path).expect("the temporary directory is writable");
    }

    #[test]
    fn the_election_timeout_comes_from_the_flag_or_the_file() {
        let path = std::env::temp_dir().join(format!("ring-election-{}.toml", std::process::id()));
        let write = |text| fs::write(&path, text).expect("the temporary directory is writable");
        let config = format!("ring serve --memory --config {}", path.display());
        let millis = |line: &str| {
            let timers = options_of(line).expect(line).timers;
            [timers.election_min, timers.election_max, timers.heartbeat].map(|t| t.as_millis())
        };
        write("election-timeout = '2s'\n");
        assert_eq!(millis("ring serve --memory"), [500, 1000, 100]);
        assert_eq!(millis(&config), [2000, 4000, 400]);
        assert_eq!(millis(&format!("{config} --election-timeout 150ms")), [150, 300, 30]);

        let line = refusal("ring serve --memory --election-timeout 99ms");
        assert_eq!(line, "configuration: election_timeout: 99ms; 100ms to 5s are allowed");
        write("\nelection_timeout = 500\n");
        let line = refusal(&config);
        assert!(line.contains(".toml:2: configuration: election_timeout: 500s; 100ms"), "{line}");
        assert!(line.ends_with("did you mean 500ms?"), "{line}");
        write("election_timeout = 0.5\n");
        let line = refusal(&config);
        assert!(line.contains("write election-timeout = \"500ms\""), "{line}");
        fs::remove_file(&path).expect("the temporary directory is writable");
    }

    #[test]
    fn the_first_line_names_an_election_timeout_other_than_the_default() {
        let line = |flags: &str| announcement(&options_of(flags).expect(flags), None);
        let (usual, long) = ("ring serve --memory", "ring serve --memory --election-timeout 3s");
        assert_eq!(line(long), line(usual) + ", election timeout 3s");
    }

    #[test]
    fn a_list_with_commas_equals_repeated_flags() {
        let of = |flags: &str| options_of(&format!("ring serve --memory {flags}")).expect(flags);
        assert_eq!(
            of("--join h:1,\th:2 --join unix:/a,unix:/b").join,
            ["h:1", "h:2", "unix:/a", "unix:/b"]
        );
        assert_eq!(of("--member a=h:1,b=h:2").members, of("--member a=h:1 --member b=h:2").members);

        assert_eq!(of("--join unix:/a,b").join, ["unix:/a,b"]);
        assert_eq!(of("--member a,b=unix:/c,d=e").members, [("a,b".into(), "unix:/c,d=e".into())]);
    }

    #[test]
    fn a_member_must_name_its_data_directory() {
        assert!(refusal("ring serve --name a").contains("data: missing"));
        assert!(refusal("ring serve --config /nowhere.toml").contains("/nowhere.toml: "));
    }
}
