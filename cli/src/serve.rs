//! `ring serve`: one member in this process.

use std::path::Path;
use std::time::{Duration, Instant};

use libring::{Data, Detector, Event, Halt, Keys, Listening, Node, OpenError, Options};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::args::{Common, DetectorArgs, Serve};
use crate::follow::{self, Leaders, Names, Repeats};
use crate::out;
use crate::report::Report;
use crate::secret;
use crate::stop::{Code, Stop, say};

/// Runs a member until it is told to stop or halts.
pub(crate) async fn run(common: &Common, args: &Serve) -> Result<(), Stop> {
    let mut report = Report::start(&args.log, common.json)?;
    raise_descriptor_limit();
    let options = options(common, args)?;
    let mut signals = Signals::new()?;
    let who = options.name.clone();
    // What is wrong with where it listens is told when it is opened.
    let listening = tokio::select! {
        listening = await_own_name(&options, common.timeout_or(NAME_TIMEOUT)) => listening,
        () = signals.stop() => return Ok(()),
    };
    report.line("starting", announcement(&options, listening.as_ref()));

    let what = format!("member \"{who}\"");
    let Some(node) = open(options, &mut signals, &mut report).await else {
        report.line("stopped", format!("{who} stopped before its cluster came up"));
        return Ok(());
    };
    let node = node.map_err(|e| args.origins.place_open(&e, Stop::open(&what, &e)))?;
    report.line(
        "up",
        format!("{who} is up: {} of {}", node.whoami(), out::count(node.members().len(), "member")),
    );
    let chose_port = |at: &Listening| at.addresses.iter().any(|address| address.port() == 0);
    if let Some(address) = node.address().filter(|_| listening.as_ref().is_some_and(chose_port)) {
        report.line("listening", format!("{who} has the address {address}"));
    }
    if let Some(address) = node.metrics_address() {
        report.line("metrics", format!("{who} tells its metrics at http://{address}/metrics"));
    }

    let ended = tokio::select! {
        ended = follow_one(&node, &who, &mut report) => ended,
        () = signals.stop() => None,
    };
    if let Some(halt) = ended {
        return Err(Stop::new(Code::Member, format!("{what} has halted: {halt}")));
    }
    report.line("stopping", format!("{who} stops"));
    tokio::select! {
        closed = node.close() => closed.map_err(|e| Stop::call(&what, &e))?,
        () = signals.insist() => {
            return Err(Stop::new(Code::Member, format!("{what} was stopped before it had closed")));
        }
    }
    report.line("stopped", format!("{who} has stopped"));
    Ok(())
}

/// Where a member listens. Waits for a name that does not resolve yet: an orchestrator may publish
/// it only after the process has started.
async fn await_own_name(options: &Options, timeout: Duration) -> Option<Listening> {
    let (begin, mut is_said) = (Instant::now(), false);
    loop {
        match options.listening().await {
            Err(OpenError::Listen { address, .. })
                if begin.elapsed() < timeout && libring::parse_address(&address).is_ok() =>
            {
                if !std::mem::replace(&mut is_said, true) {
                    say(&format!(
                        "{address} does not resolve; waiting up to {}",
                        out::span(timeout)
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

/// Opens a member, and tells meanwhile whom it waits for to found a cluster, and who refuses what; none: it was told to stop.
async fn open(
    options: Options,
    signals: &mut Signals,
    report: &mut Report,
) -> Option<Result<Node, OpenError>> {
    let (tell, mut told) = mpsc::unbounded_channel();
    let who = options.name.clone();
    let listener = move |event| {
        let tells = matches!(
            event,
            Event::PeerRefused { .. } | Event::ChangeRefused { .. } | Event::Gathering { .. }
        );
        if tells {
            // When it is up nobody hears it any more.
            let _: Result<(), mpsc::error::SendError<Event>> = tell.send(event);
        }
    };
    let mut opening = std::pin::pin!(Node::open_listening(options, listener));
    let mut repeats = Repeats::default();
    loop {
        tokio::select! {
            biased;
            Some(event) = told.recv() => {
                if let Some(line) = repeats.line(&who, &event, &Names::default()) {
                    report.event(&line);
                }
            }
            opened = &mut opening => return Some(opened),
            () = signals.stop() => return None,
        }
    }
}

/// Tells what happens to a member, until it halts; none when it has left the cluster.
async fn follow_one(node: &Node, who: &str, report: &mut Report) -> Option<Halt> {
    let mut names = Names::of(&node.members());
    let mut events = node.events();
    let mut leaders = Leaders::default();
    let mut repeats = Repeats::default();
    loop {
        let event = tokio::select! {
            event = events.next() => event,
            line = repeats.withheld() => {
                report.event(&line);
                continue;
            }
            () = tokio::time::sleep(follow::GATHER), if leaders.has_news() => {
                for line in leaders.tell(&names) {
                    report.line(follow::LEADER_CHANGED, line);
                }
                continue;
            }
        };
        match event {
            None => return Some(node.halted().await),
            Some(Event::LeaderChanged { group, term, leader }) => leaders.note(group, term, leader),
            // Said already, in more words.
            Some(Event::Up { .. }) => {}
            Some(event) => {
                if let Event::DirectoryChanged { table } = &event {
                    names = Names::of_table(table);
                }
                if let Some(line) = repeats.line(who, &event, &names) {
                    report.event(&line);
                }
                if event == Event::Left {
                    return None;
                }
            }
        }
    }
}

/// The two ways to be told to stop.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// From now on they do not end the process by themselves.
    pub(crate) fn new() -> Result<Self, Stop> {
        let listen = |kind| signal(kind).map_err(|e| Stop::io("cannot listen for signals", &e));
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Resolves at the next Ctrl-C or SIGTERM.
    pub(crate) async fn stop(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }

    /// Resolves when a person does not want to wait for the stop that was asked for just now: at a
    /// Ctrl-C that comes a while after it. A further SIGTERM changes nothing. `timeout` and
    /// supervisors send the first signal twice, to a process and to its group.
    pub(crate) async fn insist(&mut self) {
        let asked = Instant::now();
        while self.interrupt.recv().await.is_some() {
            if asked.elapsed() >= SAME_STOP {
                return;
            }
        }
        std::future::pending().await
    }
}

/// Signals that follow the first one within this time say the same.
const SAME_STOP: Duration = Duration::from_secs(1);

/// Every client takes a descriptor; the usual limit is for programs that have few.
pub(crate) fn raise_descriptor_limit() {
    if let Err(error) = libring::raise_descriptor_limit() {
        say(&format!("cannot raise the limit of open files and connections: {error}"));
    }
}

fn options(common: &Common, args: &Serve) -> Result<Options, Stop> {
    let default = crate::limits::options();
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
    Ok(Options {
        timers,
        limits: default.limits,
        detector: detector(&args.detector),
        name: args.name.clone().unwrap_or(default.name),
        cluster: common.cluster.clone().unwrap_or(default.cluster),
        members: args.members.clone(),
        join: args.join.clone(),
        expect: args.expect,
        metrics: args.metrics.clone(),
        tags: args.tags.clone(),
        gossip: !args.no_gossip,
        advertise: args.advertise.clone(),
        weight: args.weight.unwrap_or(default.weight),
        listen: args.listen.clone(),
        data,
        keys: keys.map_err(|stop| args.origins.place("keys", stop))?,
        secret: secret::read(common).map_err(|stop| args.origins.place("secret_file", stop))?,
        insecure: args.insecure,
        shards: args.shards.unwrap_or(default.shards),
        replication: args.replication.unwrap_or(default.replication),
        ..Options::default()
    })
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

/// The keys of a directory.
pub(crate) fn read_keys(dir: &Path) -> Result<Keys, Stop> {
    Keys::read(dir).map_err(|e| Stop::new(Code::Usage, format!("keys: {e}")))
}

fn announcement(options: &Options, listening: Option<&Listening>) -> String {
    let mut line =
        format!("starting member \"{}\" of cluster \"{}\"", options.name, options.cluster);
    match &options.data {
        Data::Dir(dir) => line.push_str(&format!(", data in {}", dir.display())),
        Data::Memory => line.push_str(", data in memory only"),
    }
    if options.keys.is_some() {
        line.push_str(", TLS");
    } else if options.secret.is_some() {
        line.push_str(", TLS with a shared secret");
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
        line.push_str(&format!("; {} found the cluster", out::count(expect.into(), "member")));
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
        fs::write(&path, text).expect("the temporary directory is ours");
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

        fs::write(&path, "name = 'a'\n\nadress = 'x'\n").expect("the temporary directory is ours");
        let line = refusal(&config);
        assert!(line.contains(":3: adress: unknown key; did you mean listen?"), "{line}");
        fs::remove_file(&path).expect("the temporary directory is ours");
    }

    #[test]
    fn a_file_says_all_that_flags_say() {
        let path = std::env::temp_dir().join(format!("ring-serve-all-{}.toml", std::process::id()));
        let text = "name = 'b'\nmemory = true\njoin = ['h:1', 'h:2']\nexpect = 3\nlisten = 'h:3'\n\
                    metrics = 'h:4'\nweight = 2\ngossip = false\nreplace_after = '9s'\n\
                    probe_interval = '200ms'\nsuspicion_min = 2\nsuspicion_max = 3\nsync_interval = '4s'\n\
                    [tags]\nzone = 'a'\nrack = '7'\n";
        fs::write(&path, text).expect("the temporary directory is ours");
        let config = format!("ring serve --config {}", path.display());
        let flags = "ring serve --name b --memory --join h:1 --join h:2 --expect 3 --listen h:3 \
                     --metrics h:4 --weight 2 --no-gossip --replace-after 9s --probe-interval 200ms \
                     --suspicion-min 2 --suspicion-max 3 --sync-interval 4s --tag rack=7 --tag zone=a";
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
        fs::write(&path, "memory = true\nreplace_after = '3w'\n").expect("the directory is ours");
        assert!(refusal(&config).contains(":2: replace_after: \"3w\": the unit must be"));
        fs::remove_file(&path).expect("the temporary directory is ours");
    }

    #[test]
    fn a_member_says_where_its_data_is() {
        assert!(refusal("ring serve --name a").contains("data: missing"));
        assert!(refusal("ring serve --config /nowhere.toml").contains("/nowhere.toml: "));
    }
}
