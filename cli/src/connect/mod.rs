//! Finds a cluster and connects to it as a client.

pub(crate) mod dev_state;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use libring::errors::UnreachableCause;
use libring::raw::Located;
use libring::transport::parse_address;
use libring::{Node, OpenError, Options, Secret};
use ring_core::config::ADMIN_CLIENT;
use tokio::net::{TcpStream, UnixStream};

use crate::connect::dev_state::Found;
use crate::exit::{CLIENT, Code, Stop, warn};
use crate::flags::{Common, secret};
use crate::process::read_keys;

/// The cluster to connect to: its addresses and credentials.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) addresses: Vec<String>,
    pub(crate) single_connection: bool,
    pub(crate) cluster: String,
    /// The directory of this client's keys.
    pub(crate) keys: Option<PathBuf>,
    pub(crate) secret: Option<Secret>,
    /// Whether the accepted secret may be weak.
    pub(crate) insecure: bool,
    /// The state file of `ring dev`, if the addresses come from it.
    pub(crate) dev: Option<PathBuf>,
    /// The message for a shared member that does not answer, if the address comes from `--data`.
    pub(crate) silence: Option<String>,
}

/// Connects as a client to the cluster that the command line names, or else to the running `ring
/// dev` cluster. `deadline` limits both the connection and each call.
pub(crate) async fn connect(common: &Common, deadline: Duration) -> Result<Node, Stop> {
    Target::of(common)?.connect(deadline).await
}

/// Like [`connect`], for a short command that administers the cluster. Members admit a few such
/// clients beyond their limit.
pub(crate) async fn connect_as_admin(common: &Common, deadline: Duration) -> Result<Node, Stop> {
    Target::of(common)?.connect_as(ADMIN_CLIENT.into(), deadline).await
}

/// Replaces `--data` by the address and the cluster name that the directory's host has published.
/// If that fails, the addresses of a URL remain, because the other members may still run.
pub(crate) fn locate(common: &mut Common) -> Result<(), Stop> {
    let has_peers = common.url.is_some() && !common.connect.is_empty();
    match locate_host(common) {
        Err(Stop::Error { line, .. }) if has_peers => {
            warn(&format!("{line}. Connecting to the addresses in the URL instead"));
            Ok(())
        }
        located => located,
    }
}

fn locate_host(common: &mut Common) -> Result<(), Stop> {
    let Some(dir) = &common.data else { return Ok(()) };
    let found = Located::find(dir).map_err(|error| {
        let is_host = matches!(error, OpenError::Host { .. });
        Stop::new(if is_host { Code::Unreachable } else { Code::Usage }, error.to_string())
    })?;
    let Located { address, cluster, silence, .. } = found.ok_or_else(|| {
        let dir = dir.display();
        Stop::new(Code::Unreachable, format!("no process has {dir} open: start the service"))
    })?;
    common.connect = vec![address];
    common.silence = Some(silence);
    common.cluster.get_or_insert(cluster);
    Ok(())
}

/// The name of this process as a client and as a lease holder: its host name and process id.
pub(crate) fn this_process() -> String {
    let machine = rustix::system::uname();
    format!("{}:{}", machine.nodename().to_string_lossy(), std::process::id())
}

impl Target {
    /// Connects as a client. `deadline` limits both the connection and each call.
    pub(crate) async fn connect(&self, deadline: Duration) -> Result<Node, Stop> {
        self.connect_as(this_process(), deadline).await
    }

    async fn connect_as(&self, name: String, deadline: Duration) -> Result<Node, Stop> {
        let options = Options {
            name,
            cluster: self.cluster.clone(),
            client: true,
            single_connection: self.single_connection,
            join: self.addresses.clone(),
            keys: self.keys.as_deref().map(read_keys).transpose()?,
            secret: self.secret.clone(),
            insecure: self.insecure,
            deadline,
            ..crate::flags::limits::options()
        };
        let probe = unreachable(&self.addresses);
        let node = tokio::select! {
            opened = Node::open(options) => opened.map_err(|error| self.stop(&error)),
            problem = probe => Err(self.not_running(&problem)),
        }?;
        CLIENT.get_or_init(|| node.diagnostics());
        Ok(node)
    }

    /// The cluster that the command line names, or else the running `ring dev` cluster.
    pub(crate) fn of(common: &Common) -> Result<Self, Stop> {
        let named = common.cluster.clone();
        if !common.connect.is_empty() {
            let wrong = |e| Stop::new(Code::Usage, format!("--connect (or RING_CONNECT): {e}"));
            let addresses = common.connect.iter().map(|text| parse_address(text));
            let variable = std::env::var("RING_CLUSTER").ok().filter(|name| !name.is_empty());
            return Ok(Self {
                addresses: addresses.collect::<Result<_, _>>().map_err(wrong)?,
                single_connection: common.single_connection,
                cluster: named.or(variable).unwrap_or_else(|| Options::default().cluster),
                keys: common.keys.clone(),
                secret: secret::read_for_client(common)?.inspect(secret::warn_if_odd),
                insecure: secret::allows_weak(common),
                dev: None,
                silence: common.silence.clone(),
            });
        }
        let way_out = "start one with `ring dev`, or name one with --connect ADDR or RING_CONNECT, \
                       which also takes a libring:// URL, or a shared member with --data DIR";
        let none = |why: String| Stop::new(Code::Unreachable, format!("{why}: {way_out}"));
        let path = dev_state::path().ok_or_else(|| none(String::from("no cluster is named")))?;
        let has_file = common.secret_file.is_some() || common.accept_secret_file.is_some();
        match dev_state::find(&path) {
            Found::Running(state) => Ok(Self {
                addresses: state.addresses,
                single_connection: common.single_connection,
                cluster: named.unwrap_or(state.cluster),
                keys: common.keys.clone().or(state.keys.filter(|_| common.secret_file.is_none())),
                // Ignore `RING_SECRET` unless the dev cluster uses a secret: the variable may be
                // meant for another cluster.
                secret: match state.has_secret || has_file {
                    true => secret::read(common)?.inspect(secret::warn_if_odd),
                    false => None,
                },
                insecure: secret::allows_weak(common),
                dev: Some(path),
                silence: None,
            }),
            Found::Nothing => Err(none(String::from("no cluster is named and no `ring dev` runs"))),
            Found::Stale(state) => Err(none(format!(
                "no cluster is named, and the `ring dev` of {} (process {}) was killed",
                path.display(),
                state.pid
            ))),
            Found::Unreadable(why) => Err(none(format!(
                "no cluster is named, and {} is unreadable ({why})",
                path.display()
            ))),
        }
    }

    fn stop(&self, error: &OpenError) -> Stop {
        if let Some(silence) = &self.silence
            && let OpenError::Unreachable { cause, .. } = error
            && matches!(cause, UnreachableCause::Silence | UnreachableCause::ConnectionRefused)
        {
            return Stop::new(Code::Unreachable, silence);
        }
        Stop::open(&format!("cluster \"{}\"", self.cluster), error)
    }

    fn not_running(&self, problem: &str) -> Stop {
        if let Some(silence) = &self.silence {
            return Stop::new(Code::Unreachable, format!("{problem}; {silence}"));
        }
        let from = match &self.dev {
            Some(path) => format!(" (from {}): is its `ring dev` stuck?", path.display()),
            None => String::from(": is it running, and are the addresses right?"),
        };
        Stop::new(
            Code::Unreachable,
            format!("no member of cluster \"{}\" can be reached: {problem}{from}", self.cluster),
        )
    }
}

/// Returns the cause if nothing listens at any of the addresses, and otherwise never returns. An
/// absent cluster is thus detected at once, while a slow cluster gets the full timeout.
async fn unreachable(addresses: &[String]) -> String {
    let mut problems = Vec::new();
    for address in addresses {
        let reached = match address.strip_prefix("unix:") {
            Some(path) => UnixStream::connect(path).await.map(drop),
            None => TcpStream::connect(address.as_str()).await.map(drop),
        };
        match reached {
            Ok(()) => return std::future::pending().await,
            // Only the library can dial a socket with a long path.
            Err(e) if e.kind() == ErrorKind::InvalidInput && address.starts_with("unix:") => {
                return std::future::pending().await;
            }
            Err(e) => problems.push(format!("{address}: {e}")),
        }
    }
    problems.join(", ")
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use super::*;
    use crate::args;

    fn addresses(list: &str) -> Result<Vec<String>, Stop> {
        let words = ["ring", "--connect", list, "members"].map(OsString::from);
        Target::of(&args::parse(words)?.common).map(|target| target.addresses)
    }

    #[test]
    fn a_list_of_addresses_may_have_blanks() {
        let found = addresses("127.0.0.1:4701, 127.0.0.1:4702 ").expect("a good list");
        assert_eq!(found, ["127.0.0.1:4701", "127.0.0.1:4702"]);
    }

    #[test]
    fn an_address_that_cannot_be_dialled_is_refused_at_once() {
        for (list, cause) in [
            ("http://127.0.0.1:4701", "leave out"),
            ("127.0.0.1:4701,127.0.0.1", "no port"),
            ("127.0.0.1:4701,", "empty"),
            ("127.0.0.1:4701 127.0.0.1:4702", "give each address separately"),
        ] {
            let stop = addresses(list).expect_err(list);
            let Stop::Error { code: Code::Usage, line } = &stop else { panic!("{list}: {stop:?}") };
            assert!(line.contains(cause) && line.contains("--connect"), "{line}");
        }
    }
}
