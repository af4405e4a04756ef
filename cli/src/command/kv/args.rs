//! The arguments of `ring kv`.

use std::ffi::OsString;

use clap::{ArgGroup, Args, Subcommand};
use libring::Expiry;

use crate::flags::lenient::Leniency;
use crate::flags::write::{CounterFlags, ExpireFlags, TtlFlags};

/// `ring kv`.
#[derive(Debug, Args)]
pub(crate) struct Kv {
    /// The partition [default: default]
    #[arg(long, global = true, value_name = "NAME")]
    pub(crate) partition: Option<String>,
    #[command(subcommand)]
    pub(crate) verb: KvVerb,
}

/// The subcommands of `ring kv`.
#[derive(Debug, Subcommand)]
pub(crate) enum KvVerb {
    /// Print the value of a key
    Get {
        /// The key
        key: OsString,
        /// Print exactly the value's bytes
        #[arg(long, conflicts_with = "json")]
        raw: bool,
        /// Do not wait for a majority; the value may be stale
        #[arg(long)]
        local: bool,
    },
    /// Print several keys and their values, read from one state
    GetMany {
        /// The keys
        #[arg(required = true)]
        key: Vec<OsString>,
    },
    /// Print the time until a key expires, and whether it is evictable
    Ttl {
        /// The key
        key: OsString,
    },
    /// Change the expiry of a key, and keep its value
    Expire {
        #[command(flatten)]
        target: KvTarget,
        #[command(flatten)]
        expiry: ExpireFlags,
    },
    /// Remove the expiry of a key, and keep its value
    Persist(KvTarget),
    /// Set a key
    Put {
        /// The key
        key: OsString,
        /// The value; `-` reads it from stdin
        #[arg(allow_negative_numbers = true)]
        value: OsString,
        #[command(flatten)]
        expiry: KvExpiry,
        #[command(flatten)]
        leniency: Leniency,
    },
    /// Add to a key whose value is a decimal integer, and print the sum
    Increment {
        /// The key; if it does not exist, it counts as 0
        key: OsString,
        /// The amount, which may be negative
        #[arg(allow_negative_numbers = true, default_value_t = 1)]
        by: i64,
        #[command(flatten)]
        expiry: CounterFlags,
        /// Make a new key ephemeral, and keep it until this command is interrupted
        #[arg(long, conflicts_with_all = ["ttl", "expires_at"])]
        while_up: bool,
    },
    /// Remove a key
    Del {
        /// The key
        key: OsString,
    },
    /// Remove the keys of a range, not atomically
    #[command(mut_group("KvRange", |group| group.required(true)))]
    DelRange(KvRange),
    /// Remove all keys of the partition, not atomically
    Clear,
    /// Set and remove several keys atomically
    Batch(KvBatch),
    /// Print keys and values in order
    Scan(KvScan),
    /// Print changes as they are committed, until interrupted
    Watch(KvWatch),
    /// Compare-and-set: set or remove a key if it has the expected value or revision
    Cas(KvCas),
    /// Show the location and size of a partition, and the use of its budget
    Info,
    /// List the partitions that have keys
    Partitions {
        /// Only names with this prefix
        #[arg(long)]
        prefix: Option<String>,
    },
}

/// The key whose expiry changes.
#[derive(Debug, Args)]
pub(crate) struct KvTarget {
    /// The key
    pub(crate) key: OsString,
    /// The revision that the key must have
    #[arg(long, value_name = "N", value_parser = parse_revision)]
    pub(crate) expect_revision: Option<u64>,
}

/// A range of keys.
#[derive(Debug, Args)]
pub(crate) struct KvRange {
    /// Only keys with this prefix
    #[arg(long, conflicts_with_all = ["from", "to"])]
    pub(crate) prefix: Option<OsString>,
    /// First key (inclusive)
    #[arg(long)]
    pub(crate) from: Option<OsString>,
    /// End key (exclusive)
    #[arg(long)]
    pub(crate) to: Option<OsString>,
}

/// `ring kv scan`.
#[derive(Debug, Args)]
pub(crate) struct KvScan {
    #[command(flatten)]
    pub(crate) keys: KvRange,
    /// Print keys in descending order
    #[arg(long)]
    pub(crate) reverse: bool,
    /// Maximum number of keys
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<u64>,
    /// Omit values
    #[arg(long)]
    pub(crate) keys_only: bool,
    /// Do not wait for a majority; the results may be stale
    #[arg(long)]
    pub(crate) local: bool,
}

/// `ring kv batch`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("changes").args(["put", "del"]).required(true).multiple(true))]
pub(crate) struct KvBatch {
    /// Set a key; may be given several times
    #[arg(long, num_args = 2, value_names = ["KEY", "VALUE"], allow_negative_numbers = true)]
    #[arg(action = clap::ArgAction::Append)]
    pub(crate) put: Vec<OsString>,
    /// Remove a key; may be given several times
    #[arg(long, value_name = "KEY")]
    pub(crate) del: Vec<OsString>,
    #[command(flatten)]
    expiry: KvExpiry,
    #[command(flatten)]
    pub(super) leniency: Leniency,
}

/// `ring kv watch`.
#[derive(Debug, Args)]
pub(crate) struct KvWatch {
    #[command(flatten)]
    pub(crate) keys: KvRange,
    /// Only changes after this revision, such as one that a scan reports [default: changes from now
    /// on]
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    pub(crate) after: Option<u64>,
    /// Exit after this number of changes
    #[arg(long, value_name = "N")]
    pub(crate) limit: Option<u64>,
    /// Omit values
    #[arg(long)]
    pub(crate) keys_only: bool,
}

/// `ring kv cas`.
#[derive(Debug, Args)]
pub(crate) struct KvCas {
    /// The key
    pub(crate) key: OsString,
    /// The new value; `-` reads it from stdin
    #[arg(
        allow_negative_numbers = true,
        required_unless_present = "delete",
        conflicts_with = "delete"
    )]
    pub(crate) value: Option<OsString>,
    /// Remove the key instead of setting it
    #[arg(long, conflicts_with_all = ["ttl", "expires_at", "keep_ttl", "max_bytes", "while_up"])]
    pub(crate) delete: bool,
    #[command(flatten)]
    pub(crate) expect: KvExpect,
    #[command(flatten)]
    expiry: KvExpiry,
    #[command(flatten)]
    pub(super) leniency: Leniency,
}

/// The condition of a compare-and-set.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct KvExpect {
    /// The value that the key must have
    #[arg(long, value_name = "OLD", allow_negative_numbers = true)]
    pub(crate) expect: Option<OsString>,
    /// The revision that the key must have
    #[arg(long, value_name = "N", value_parser = parse_revision)]
    pub(crate) expect_revision: Option<u64>,
    /// The key must not exist
    #[arg(long)]
    pub(crate) absent: bool,
}

/// The expiry flags of a write.
#[derive(Debug, Args)]
pub(crate) struct KvExpiry {
    #[command(flatten)]
    ttl: TtlFlags,
    /// Write an ephemeral key, and keep it until this command is interrupted
    #[arg(long, conflicts_with_all = ["ttl", "expires_at", "keep_ttl"])]
    while_up: bool,
}

impl KvVerb {
    /// The expiry of the keys that the subcommand sets.
    pub(super) fn expiry(&self) -> Result<Expiry, &'static str> {
        let (expiry, while_up) = match self {
            Self::Put { expiry, .. }
            | Self::Cas(KvCas { expiry, .. })
            | Self::Batch(KvBatch { expiry, .. }) => (expiry.ttl.expiry()?, expiry.while_up),
            Self::Increment { expiry, while_up, .. } => (expiry.expiry()?, *while_up),
            Self::Expire { expiry, .. } => (expiry.expiry()?, false),
            Self::Get { .. }
            | Self::GetMany { .. }
            | Self::Ttl { .. }
            | Self::Persist(_)
            | Self::Del { .. }
            | Self::DelRange(_)
            | Self::Clear
            | Self::Scan(_)
            | Self::Watch(_)
            | Self::Info
            | Self::Partitions { .. } => (Expiry::Never, false),
        };
        Ok(if while_up { Expiry::WhileUp } else { expiry })
    }
}

/// Parses a revision: `5`, or `v5` as in log output.
fn parse_revision(text: &str) -> Result<u64, String> {
    let number = text.strip_prefix('v').unwrap_or(text);
    number.parse().map_err(|_| String::from("not a revision like 5"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args;

    #[test]
    fn revisions_may_be_written_as_logs_show_them() {
        assert_eq!((parse_revision("5"), parse_revision("v5")), (Ok(5), Ok(5)));
        for wrong in ["", "v", "vv5", "-1", "5v"] {
            assert!(parse_revision(wrong).is_err(), "{wrong}");
        }
        assert!(args::parse("ring kv watch --after v5".split(' ').map(OsString::from)).is_ok());
        assert!(
            args::parse("ring kv cas k v --expect-revision v5".split(' ').map(OsString::from))
                .is_ok()
        );
    }
}
