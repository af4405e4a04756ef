//! Preflight checks: the options, the process environment, and the consistency of WAL and store.

use std::path::Path;

use ring_core::ConfigError;
use ring_core::store::StoreState;
use ring_core::wal::Recovered;

use super::{Data, Options};
use crate::error::open::OpenError;
use crate::security::{Keys, Role, Secret, Subject};
use crate::sys::fd_limit::Shares;

/// Checks the options that are not passed to core.
pub(crate) fn check_options(options: &Options) -> Result<(), OpenError> {
    let wrong = |field, problem: &str| {
        Err(OpenError::Config(ConfigError { field, problem: problem.into() }))
    };
    if options.client && options.join.is_empty() {
        return wrong("join", "a client needs at least one address of a member");
    }
    if options.client && options.listen.is_some() {
        return wrong("listen", "a client does not listen");
    }
    if options.client && options.expect.is_some() {
        return wrong("expect", "a client does not bootstrap a cluster");
    }
    if options.client && !options.members.is_empty() {
        return wrong("members", "conflicts with `client`: a client takes its addresses in `join`");
    }
    if options.client && ![Data::Memory, Options::default().data].contains(&options.data) {
        return wrong(
            "data",
            "conflicts with `client`, which stores nothing: remove one of them. To use the member \
             of a directory, set `shared`",
        );
    }
    let has_seeds = !options.join.is_empty() || options.expect.is_some();
    let joins = !options.client && has_seeds && options.members.is_empty();
    if joins && options.listen.is_none() {
        return wrong(
            "listen",
            "missing: a joining member needs a listening address (host:port, or unix:/path)",
        );
    }
    options.check_addresses().map_err(OpenError::Config)?;
    if let Some(listen) = &options.listen
        && joins
        && options.reached_at().is_none()
        && options.is_everywhere(listen)
    {
        let problem = format!(
            "missing: other nodes cannot reach {listen:?}; give an address at which they can \
             reach this member"
        );
        return wrong("advertise", &problem);
    }
    if options.deadline.is_zero() {
        return wrong("deadline", "must be greater than zero");
    }
    if let Some(keys) = &options.keys
        && let Err(problem) = keys.fit(&options.cluster, options.client, &options.name)
    {
        return wrong("keys", &problem);
    }
    if let Some(secret) = options.secret.as_ref().filter(|_| !options.insecure) {
        secret.check_strength(options.client).map_err(OpenError::Config)?;
    }
    Ok(())
}

/// Sets `keys` from `secret`, if there is one. Blocks while the keys are derived.
pub(crate) fn with_derived_keys(options: Options) -> Result<Options, OpenError> {
    let Some(secret) = &options.secret else { return Ok(options) };
    let wrong = |field, problem: &str| {
        Err(OpenError::Config(ConfigError { field, problem: problem.into() }))
    };
    if options.keys.is_some() {
        return wrong("secret", "a node has either `secret` or `keys`: remove one of them");
    }
    // Core checks names later, but no certificate can be issued for an empty name.
    for (field, name) in [("cluster", &options.cluster), ("name", &options.name)] {
        if name.is_empty() {
            return wrong(field, "empty; 1 to 255 bytes are allowed");
        }
    }
    let role = if options.client { Role::Client } else { Role::Member };
    let subject = Subject { cluster: options.cluster.clone(), role, name: options.name.clone() };
    let keys = secret.issue(&subject).map_err(OpenError::System)?;
    Ok(Options { keys: Some(keys), ..options })
}

/// Warns of build settings, process limits, certificates and secrets that impair the node.
pub(crate) fn warn_of_surroundings(options: &Options) {
    if cfg!(panic = "abort") {
        tracing::warn!(
            "this program is built with `panic = \"abort\"`: a damaged file or a bug will end the \
             whole process instead of only this node"
        );
    }
    if let Some(problem) = Shares::now().too_few().filter(|_| !options.client) {
        tracing::warn!("{problem}");
    }
    if options.shards > SHARDS_ADVISED && !options.client {
        tracing::warn!("{}", explain_many_shards(options.shards));
    }
    if let Some(notice) = options.keys.as_ref().and_then(Keys::notice) {
        tracing::warn!("{notice}");
    }
    if let Some(warning) = options.secret.as_ref().and_then(Secret::warning) {
        tracing::warn!(target: "libring::secret", "{warning}");
    }
}

/// Checks that a member without a store has no WAL either.
pub(crate) fn has_store(log: &Recovered, dir: &Path, store: &Path) -> Result<(), OpenError> {
    if log.tail.last.is_none() {
        return Ok(());
    }
    let problem = format!("it has a WAL, but its store {} is gone", store.display());
    Err(OpenError::torn(dir, problem))
}

/// Checks that the store and the WAL are consistent.
pub(crate) fn fits(log: &Recovered, store: &[StoreState]) -> Result<(), String> {
    if log.tail.last.is_none() {
        return match store.first() {
            Some(_) => Err("it has a store, but its WAL is gone".into()),
            None => Ok(()),
        };
    }
    for (group, recovered) in &log.groups {
        let held = store.iter().find(|state| state.group == *group);
        // A damaged replica starts where its Raft log does.
        if held.is_some_and(|state| state.is_damaged) {
            continue;
        }
        let held = held.map_or_else(Default::default, |state| state.index);
        if held < recovered.cut_index {
            return Err(format!(
                "the store is older than the WAL: it holds shard {group} up to entry {held}, the \
                 WAL begins after entry {}",
                recovered.cut_index
            ));
        }
    }
    Ok(())
}

/// The warning for more than [`SHARDS_ADVISED`] shards.
#[doc(hidden)]
#[must_use]
pub fn explain_many_shards(shards: u32) -> String {
    format!(
        "{shards} shards: each one costs CPU time and traffic even while it is idle; use at most \
         {SHARDS_ADVISED}"
    )
}

/// With more shards, heartbeats take a large share of a member's CPU time.
#[doc(hidden)]
pub const SHARDS_ADVISED: u32 = 1024;
#[cfg(test)]
mod tests {
    use ring_core::ids::{GroupId, LogIndex};
    use ring_core::wal::{RecoveredGroup, Tail};

    use super::*;

    #[test]
    fn a_store_older_than_its_log_is_noticed() {
        let group = |cut: u64| RecoveredGroup {
            replica: Default::default(),
            term: Default::default(),
            vote: None,
            commit: LogIndex(cut),
            cut_index: LogIndex(cut),
            cut_term: Default::default(),
            membership: Default::default(),
            entries: Vec::new(),
        };
        let log = |cut| Recovered {
            tail: Tail { last: Some(Default::default()), ..Tail::default() },
            groups: [(GroupId(1), group(cut))].into(),
            ..Recovered::default()
        };
        let held = |index| StoreState {
            group: GroupId(1),
            index: LogIndex(index),
            term: Default::default(),
            membership: Default::default(),
            stamp: 0,
            digest: 0,
            epoch: Default::default(),
            version: 1,
            has_prepared_rewrites: false,
            is_damaged: false,
        };
        assert_eq!(fits(&log(0), &[]), Ok(()));
        assert_eq!(fits(&log(7), &[held(7)]), Ok(()));
        assert_eq!(fits(&log(7), &[held(9)]), Ok(()));
        assert!(fits(&log(7), &[held(6)]).unwrap_err().contains("older"));
        assert!(fits(&log(7), &[]).unwrap_err().contains("older"));
        assert!(fits(&Recovered::default(), &[held(1)]).unwrap_err().contains("WAL is gone"));
        assert_eq!(fits(&Recovered::default(), &[]), Ok(()));
    }
}
