//! Divides the options of a shared node between its client and its member.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use ring_core::ConfigError;
use ring_core::registry::Standing;
use ring_core::wal::Recovered;

use crate::data_dir::host_file::{HostFile, HostedMember, Protection};
use crate::data_dir::peers;
use crate::error::open::{LEAVES_WHILE_SHARED, OpenError};
use crate::node::opening::has_peers;
use crate::options::address::{UNIX, host_without_port};
use crate::options::{Data, Options};

/// The options of a shared node, as the program has given them.
pub(super) struct Roles {
    /// Those of the member, so without `client`.
    options: Options,
    may_host: bool,
    /// The address of the socket in the directory.
    socket: String,
}

/// What a member's start must check because it is shared.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conditions {
    /// Whether the options lack an address at which other members could reach it.
    pub(crate) is_local: bool,
    /// Whether the member has begun to leave its cluster.
    pub(crate) has_left: bool,
    /// Whether the file `HOST` names peers. Only that shows them while the WAL has no cluster.
    pub(crate) awaits_peers: bool,
}

impl Roles {
    /// Rejects the options that a shared node cannot have.
    pub(super) fn check(options: &Options) -> Result<(), ConfigError> {
        if options.leave_on_close.is_some_and(|limit| !limit.is_zero()) {
            let problem = LEAVES_WHILE_SHARED.into();
            return Err(ConfigError { field: "leave_on_close", problem });
        }
        let listen = options.listen_address();
        let problem = if options.data == Data::Memory {
            "conflicts with `memory`: the next host restarts the member from its data directory. \
             Set `data`"
        } else if options.transport.is_some() {
            "conflicts with `transport`: the processes connect through sockets. Remove one of them"
        } else if listen.as_deref().and_then(host_without_port).is_some() {
            "needs a fixed port in `listen`, because every host must use the same one"
        } else if listen.is_none() && options.advertise.is_some() {
            "needs `listen` together with `advertise`"
        } else {
            return Ok(());
        };
        Err(ConfigError { field: "shared", problem: problem.into() })
    }

    /// A process without `listen` takes a default cluster name from the last host.
    pub(super) fn new(mut options: Options, socket: String, last: Option<&HostedMember>) -> Self {
        if let Some(last) = last.filter(|_| options.listen_address().is_none())
            && options.cluster == Options::default().cluster
        {
            options.cluster.clone_from(&last.cluster);
        }
        let may_host = !std::mem::take(&mut options.client);
        Self { options, may_host, socket }
    }

    /// False with the option `client`.
    pub(super) fn may_host(&self) -> bool {
        self.may_host
    }

    /// Whether this process would listen for all that `host` does. A script must not take a port
    /// from the other machines or from a health check.
    pub(super) fn can_replace(&self, host: &HostFile) -> bool {
        let address = host.member.as_ref().and_then(|member| member.address.clone());
        (address.is_none() || address == self.describe(None).address)
            && (host.metrics.is_none() || host.metrics == self.options.metrics)
    }

    pub(super) fn options(&self) -> &Options {
        &self.options
    }

    /// See [`Conditions::is_local`].
    pub(super) fn is_local(&self) -> bool {
        self.options.listen_address().is_none()
    }

    /// The member as this process would publish it. Without `listen`, it takes a default name from
    /// the last host.
    pub(super) fn describe(&self, last: Option<&HostedMember>) -> HostedMember {
        let is_unnamed = self.is_local() && self.options.name == Options::default().name;
        HostedMember {
            name: last.filter(|_| is_unnamed).map_or(&self.options.name, |it| &it.name).clone(),
            cluster: self.options.cluster.clone(),
            address: self.options.listen_address().map(loopback_for_wildcard),
            has_peers: has_peers(&self.options),
        }
    }

    /// Where this machine reaches a member.
    pub(super) fn address_of(&self, member: &HostedMember) -> String {
        member.address.clone().unwrap_or_else(|| self.socket.clone())
    }

    /// Checks that a running host has the member that this process would start.
    pub(super) fn compare(&self, hosted: &HostedMember) -> Result<(), ConfigError> {
        let own = self.describe(Some(hosted));
        if own.cluster != hosted.cluster {
            let (ours, theirs) = (&own.cluster, &hosted.cluster);
            let problem = format!("the data directory belongs to cluster {theirs:?}, not {ours:?}");
            return Err(ConfigError { field: "cluster", problem });
        }
        if own.name != hosted.name {
            return Err(ConfigError::other_owner(&hosted.name, &own.name));
        }
        Ok(())
    }

    /// Checks that a takeover by this process would neither remove the protection of the member's
    /// port, nor cut the member off from its peers.
    pub(super) fn compare_protection(&self, host: &HostFile) -> Result<(), ConfigError> {
        let problem = match (Protection::of(&self.options), host.protection) {
            _ if self.is_local() || !self.may_host => return Ok(()),
            (Protection::Plain, Some(Protection::Secret)) => {
                "missing: the member in this data directory has a secret, without which this \
                 process would serve it at `listen`. Give it the secret, or remove `listen`"
            }
            (Protection::Secret, Some(Protection::Plain)) if host.has_peers() => {
                "the member in this data directory has peers and no secret: to add one, stop the \
                 processes of all machines, and start them with it"
            }
            (Protection::Plain | Protection::Secret | Protection::Keys, _) => return Ok(()),
        };
        Err(ConfigError { field: "secret", problem: problem.into() })
    }

    /// The options of the client, which first dials the member at `address`.
    pub(super) fn client(&self, address: &str) -> Options {
        let mut options = self.options.clone();
        let listed = options.members.iter().map(|(_, address)| address);
        let is_other =
            |other: &&String| *other != address && Some(&***other) != options.reached_at();
        let others = listed.chain(&options.join).filter(is_other).cloned();
        let join = std::iter::once(address.to_owned()).chain(others).collect();
        options.timers.redial_min = options.timers.redial_min.min(REDIAL_MIN);
        Options {
            name: Options::default().name,
            client: true,
            shared: false,
            data: Data::Memory,
            join,
            members: Vec::new(),
            expect: None,
            listen: None,
            advertise: None,
            metrics: None,
            hold_requests: false,
            ..options
        }
    }

    /// The options of the member with this name.
    pub(super) fn member(&self, name: &str) -> Options {
        let options = self.options.clone();
        let mut options = Options {
            name: name.into(),
            shared: false,
            replace_if_damaged: options.replace_if_damaged.or(Some(has_peers(&options))),
            single_connection: false,
            hold_requests: false,
            ..options
        };
        if self.is_local() {
            options.listen = Some(self.socket.clone());
            options.advertise = Some(shorten(&self.socket));
        }
        options
    }

    /// A hash of this release and of the options that can prevent a start. It includes the
    /// terminal, so that a host that has handed over never waits for a successor that fails.
    pub(super) fn hash(&self, has_terminal: bool) -> u32 {
        let Options { listen, metrics, insecure, keys, secret, .. } = &self.options;
        let rest = (listen, metrics, insecure, keys.is_some(), secret.is_some(), has_terminal);
        let settings = (env!("CARGO_PKG_VERSION"), self.options.config(None), rest);
        crc32fast::hash(format!("{settings:?}").as_bytes())
    }
}

impl Conditions {
    /// Refuses a member with peers to a process without `listen`. The member would register its
    /// socket as its address.
    pub(crate) fn check(&self, wal: &Recovered) -> Result<(), OpenError> {
        if self.is_local && peers::are_in(wal).unwrap_or(self.awaits_peers) {
            Err(OpenError::HasPeers(has_peers_error(self.has_left)))
        } else {
            Ok(())
        }
    }

    /// Whether the member must go on leaving, instead of registering again.
    pub(crate) fn stays_out(&self, wal: &Recovered) -> bool {
        let mut members = wal.table.iter().flat_map(|table| &table.members);
        self.has_left && !members.any(|it| it.birth == wal.birth && it.standing == Standing::Active)
    }
}

pub(super) fn has_peers_error(has_left: bool) -> ConfigError {
    let other_remedy = match has_left {
        true => {
            "The member was removed from its cluster: once that has ended, delete the directory"
        }
        false => "To return to one machine, first remove the other members with `ring leave`",
    };
    let problem = format!(
        "missing: the member in this data directory has peers, so a process without `listen` \
         cannot host it, and no other process does. Start the service, or give this process the \
         same options. {other_remedy}"
    );
    ConfigError { field: "listen", problem }
}

fn loopback_for_wildcard(address: String) -> String {
    let wildcard = address.parse().ok().filter(|it: &SocketAddr| it.ip().is_unspecified());
    wildcard.map_or(address, |wildcard| {
        let ip: IpAddr = if wildcard.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        };
        SocketAddr::new(ip, wildcard.port()).to_string()
    })
}

/// Omits the start of a socket's path if the registry has no room for it. The processes of the
/// directory recognize the socket by its name.
fn shorten(socket: &str) -> String {
    let Some(excess) = socket.len().checked_sub(ADDRESS_BYTES_MAX + 1) else {
        return socket.into();
    };
    let prefix = format!("{UNIX}/...");
    format!("{prefix}{}", &socket[socket.ceil_char_boundary(excess + 1 + prefix.len())..])
}

/// The registry's limit.
const ADDRESS_BYTES_MAX: usize = 255;
/// The member is usually back within milliseconds.
const REDIAL_MIN: Duration = Duration::from_millis(10);

#[cfg(test)]
mod tests {
    use super::*;

    fn roles(options: Options) -> Roles {
        Roles::new(options, "unix:/d/LIBRING.sock".into(), None)
    }

    #[test]
    fn the_client_dials_its_own_member_locally_and_then_the_others() {
        let roles = roles(Options {
            listen: Some("0.0.0.0:4701".into()),
            advertise: Some("a:4701".into()),
            join: ["a:4701", "b:4701"].map(String::from).into(),
            ..Options::default()
        });
        let address = roles.address_of(&roles.describe(None));
        assert_eq!(roles.client(&address).join, ["127.0.0.1:4701", "b:4701"]);
    }

    #[test]
    fn only_a_process_without_listen_takes_default_names_from_the_host() {
        let host = HostedMember { name: "a".into(), cluster: "shop".into(), ..Default::default() };
        let compare = |options| Roles::new(options, String::new(), Some(&host)).compare(&host);
        assert_eq!(compare(Options::default()), Ok(()));
        let named = Options { name: "b".into(), ..Options::default() };
        assert_eq!(compare(named).unwrap_err().field, "name");
        let listening = Options { listen: Some("a:1".into()), ..Options::default() };
        assert_eq!(compare(listening).unwrap_err().field, "cluster");
    }

    #[test]
    fn a_process_replaces_only_a_host_whose_ports_it_would_serve() {
        let port = || Some(String::from("127.0.0.1:4701"));
        let host = |address, metrics| {
            let member = Some(HostedMember { address, ..HostedMember::default() });
            HostFile { member, metrics, ..HostFile::default() }
        };
        let hosts = [host(None, None), host(port(), None), host(None, port())];
        let replaces = |options| {
            hosts.each_ref().map({
                let roles = roles(options);
                move |host| roles.can_replace(host)
            })
        };
        assert_eq!(replaces(Options::default()), [true, false, false]);
        assert_eq!(
            replaces(Options { listen: port(), metrics: port(), ..Options::default() }),
            [true; 3]
        );
        let other = || Some(String::from("127.0.0.1:4702"));
        assert_eq!(
            replaces(Options { listen: other(), metrics: other(), ..Options::default() }),
            [true, false, false]
        );
    }

    #[test]
    fn a_long_path_is_shortened_to_what_the_registry_holds() {
        for len in 110..140 {
            let socket = format!("unix:/{}/LIBRING.sock", "é".repeat(len));
            let short = shorten(&socket);
            assert!(short.len() <= ADDRESS_BYTES_MAX && short.ends_with("é/LIBRING.sock"));
            assert_eq!(short == socket, socket.len() <= ADDRESS_BYTES_MAX);
        }
    }
}
