//! Flags that several subcommands share, and the parsers of their values.
//!
//! | module | contents |
//! |---|---|
//! | `absolute` | numbers without a sign |
//! | `suggest` | the closest known name for a misspelled one |
//! | `time` | durations |
//! | `lenient` | `--lenient` |
//! | `limits` | `--limits` |
//! | `secret` | `--secret-file`, `--accept-secret-file` and their variables |
//! | `write` | the TTL of a key; the headers and the schedule of a record |

pub(crate) mod absolute;
pub(crate) mod lenient;
pub(crate) mod limits;
pub(crate) mod secret;
pub(crate) mod suggest;
pub(crate) mod time;
pub(crate) mod write;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::RangedU64ValueParser;
use libring::OpenError;
use libring::url::NodeUrl;

use crate::exit::Stop;
use crate::flags::limits::Setting;
use crate::flags::time::{parse_duration, parse_lease, parse_wait};

/// Flags that most commands share.
#[derive(Debug, Args)]
pub(crate) struct Common {
    /// Addresses of the members to contact first, or a libring:// URL. Put a URL with a secret in
    /// the variable, because other users can read a command line [default: this user's running
    /// `ring dev` cluster]
    #[arg(
        long,
        global = true,
        value_name = "ADDR[,ADDR]|URL",
        env = "RING_CONNECT",
        hide_env_values = true,
        value_delimiter = ','
    )]
    pub(crate) connect: Vec<String>,
    /// Data directory of a shared member, or a libring:// URL, instead of --connect
    #[arg(long, global = true, value_name = "DIR|URL")]
    pub(crate) data: Option<PathBuf>,
    /// The URL from which `connect`, `data`, `cluster` and `keys` come, if they do.
    #[arg(skip)]
    pub(crate) url: Option<NodeUrl>,
    /// The message for a member in `data` that does not answer.
    #[arg(skip)]
    pub(crate) silence: Option<String>,
    /// Reach all members through one connection, as behind a load balancer or a port forward
    #[arg(long, global = true, env = "RING_SINGLE_CONNECTION", value_parser = parse_switch)]
    pub(crate) single_connection: bool,
    /// Name of the cluster [default: ring, or that of the running `ring dev`]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) cluster: Option<String>,
    /// Directory with the keys of this client or member, created by `ring keys`; without keys or a
    /// secret, traffic is not encrypted [default: the keys of the running `ring dev --tls`]
    #[arg(long, global = true, value_name = "DIR", env = "RING_KEYS")]
    pub(crate) keys: Option<PathBuf>,
    /// File with the secret that all members and clients share, instead of keys [default: the value
    /// of RING_SECRET, unless keys are given]
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "keys")]
    pub(crate) secret_file: Option<PathBuf>,
    /// File with a second secret that peers may use, while the secret is rotated [default: the
    /// value of RING_ACCEPT_SECRET, unless keys are given]
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "keys")]
    pub(crate) accept_secret_file: Option<PathBuf>,
    /// How long to wait for a response, like 500ms, 10s, 2m, 1h or 7d [default: 10s; for status 3s]
    #[arg(long, global = true, value_name = "TIME", value_parser = parse_duration)]
    pub(crate) timeout: Option<Duration>,
    /// Limits of this client or member, like value_bytes=12MiB,cursor_ttl=5m
    #[arg(long, global = true, value_name = "NAME=VALUE", value_delimiter = ',')]
    #[arg(value_parser = Setting::parse)]
    pub(crate) limits: Vec<Setting>,
    /// Print JSON, for programs
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

/// Parses the environment variable of a boolean flag. An empty variable counts as unset.
pub(crate) fn parse_switch(text: &str) -> Result<bool, &'static str> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "1" => Ok(true),
        "false" | "0" | "" => Ok(false),
        _ => Err("expected true, false, 1 or 0"),
    }
}

impl Common {
    /// The value of `--timeout`, or `default`.
    pub(crate) fn timeout_or(&self, default: Duration) -> Duration {
        self.timeout.unwrap_or(default)
    }
}

/// Flags for the log output of the process.
#[derive(Debug, Args)]
pub(crate) struct Log {
    /// Filter for log output on stderr, like `info` or `libring=debug`
    #[arg(
        long,
        value_name = "FILTER",
        env = "RING_LOG",
        default_value = "warn,libring::admin=info"
    )]
    pub(crate) log: String,
}

/// The duration of a lease, and the time to wait for it.
#[derive(Debug, Args)]
pub(crate) struct Times {
    /// Time after which the lease expires unless it is renewed, at least 100ms
    #[arg(long, value_name = "TIME", value_parser = parse_lease, default_value = "10s")]
    pub(crate) lease: Duration,
    /// How long to wait for other holders; 0 does not wait [default: same as --timeout]
    #[arg(long, value_name = "TIME", value_parser = parse_wait)]
    wait: Option<Duration>,
}

impl Times {
    /// How long to wait for other holders.
    pub(crate) fn wait_or(&self, common: &Common) -> Duration {
        self.wait.unwrap_or_else(|| common.timeout_or(DEADLINE))
    }
}

/// The origin of each setting that does not come from the command line, by flag id. An origin is
/// `FILE:LINE` or the name of an environment variable.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origins(pub(crate) Vec<(String, String)>);

impl Origins {
    /// Prefixes an error about `field` with that setting's origin, if it has one.
    pub(crate) fn place(&self, field: &str, stop: Stop) -> Stop {
        let field = field.strip_prefix("detector.").unwrap_or(field);
        let origin = self.0.iter().find(|(id, _)| id == field).map(|(_, origin)| origin);
        match (origin, stop) {
            (Some(origin), Stop::Error { code, line }) => {
                Stop::Error { code, line: format!("{origin}: {line}") }
            }
            (_, stop) => stop,
        }
    }

    /// Like `place`, for an error from opening a node.
    pub(crate) fn place_open(&self, error: &OpenError, stop: Stop) -> Stop {
        if let OpenError::Config(error) = error {
            self.place(error.field, stop)
        } else if let OpenError::NotLoopback { .. } = error {
            self.place("listen", stop)
        } else {
            stop
        }
    }
}

pub(crate) fn parse_header(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(crate) fn parse_member(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, address)) if !name.is_empty() && !address.is_empty() => {
            Ok((String::from(name), String::from(address)))
        }
        _ => Err(String::from("must be NAME=ADDR, like a=127.0.0.1:4701")),
    }
}

/// Parses a number of permits, at least 1.
pub(crate) fn parse_permits() -> RangedU64ValueParser<u32> {
    RangedU64ValueParser::new().range(1..=u64::from(u32::MAX))
}

/// The timeout of a call without `--timeout`.
pub(crate) const DEADLINE: Duration = Duration::from_secs(10);
