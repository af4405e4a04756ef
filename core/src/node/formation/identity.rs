//! Determines at startup which member this is, and checks that the data directory belongs to it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use crate::config::{Config, ConfigError, validate_bootstrap};
use crate::ids::MemberId;
use crate::node::cluster::shards_at_start;
use crate::ordered::{OrdMap, Order as _};
use crate::registry::is_called;
use crate::rng::Rng;
use crate::wal::Recovered;

/// Who this node is, according to its configuration and its data directory.
pub(in crate::node) struct Origin {
    pub(in crate::node) me: MemberId,
    pub(super) birth: u64,
    /// The members that it knows, each with its name and address.
    pub(in crate::node) members: OrdMap<MemberId, (String, String)>,
}

impl Origin {
    /// # Errors
    /// The data directory belongs to another member or cluster, or it has no cluster and the
    /// configuration could bootstrap none.
    pub(in crate::node) fn of(
        config: &Config,
        recovered: &Recovered,
        rng: &mut Rng,
    ) -> Result<Self, ConfigError> {
        if !recovered.founded {
            validate_bootstrap(config)?;
        }
        let birth = if recovered.birth == 0 { rng.next().max(1) } else { recovered.birth };
        let (me, mut members) = initial_identity(config, recovered, birth, rng);
        members.extend(listed(recovered, me));
        check_identity(config, recovered, me)?;
        Ok(Self { me, birth, members })
    }
}

/// The members and addresses in the recovered registry table. If this node is an initial member, it
/// is omitted, because its configured address takes precedence.
fn listed(
    recovered: &Recovered,
    me: MemberId,
) -> impl Iterator<Item = (MemberId, (String, String))> + '_ {
    let members = recovered.table.iter().flat_map(|table| &table.members);
    let listed = members
        .filter(move |member| !member.address.is_empty() && (member.id != me || me.is_joiner()));
    listed.map(|member| (member.id, (member.name.clone(), member.address.clone())))
}

/// Returns this node's id and the members that it knows at startup. A member of a fixed `members`
/// list is numbered by the position of its name in the sorted list. A member that joins, or that
/// bootstraps by peer discovery, derives its id from `birth`, the random id of its data directory.
/// For a member that has joined, a `members` list only provides addresses, as `join` does.
fn initial_identity(
    config: &Config,
    recovered: &Recovered,
    birth: u64,
    rng: &mut Rng,
) -> (MemberId, OrdMap<MemberId, (String, String)>) {
    if config.client {
        return (MemberId::client(rng.next()), OrdMap::new());
    }
    let founders = recovered.genesis.as_ref().map(|genesis| &genesis.members);
    let founder = founders.and_then(|all| all.iter().find(|founder| founder.birth == birth));
    let joins = match &recovered.genesis {
        Some(_) => founder.is_none_or(|f| f.id.is_joiner() && config.members.is_empty()),
        None => !config.join.is_empty() || config.expect.is_some(),
    };
    if joins {
        let all = founders.into_iter().flatten().filter(|_| recovered.founded);
        let members = all.map(|f| (f.id, (f.name.clone(), f.address.clone()))).collect();
        return (MemberId::joiner(birth), members);
    }
    let mut sorted: Vec<(String, String)> = config.members.clone();
    if sorted.is_empty() {
        sorted.push((config.name.clone(), config.address.clone()));
    }
    sorted.order();
    let members: OrdMap<MemberId, (String, String)> = (1..).map(MemberId).zip(sorted).collect();
    let mine = members.iter().find(|(_, (name, _))| *name == config.name);
    (*mine.expect("validated: the name is one of the members").0, members)
}

/// Checks that the data directory belongs to this member of this cluster.
fn check_identity(config: &Config, recovered: &Recovered, me: MemberId) -> Result<(), ConfigError> {
    let Some(genesis) = &recovered.genesis else { return Ok(()) };
    let wrong = |field, problem| Err(ConfigError { field, problem });
    if genesis.name != config.cluster {
        let problem = format!(
            "the data directory belongs to cluster {:?}, not {:?}",
            genesis.name, config.cluster
        );
        return wrong("cluster", problem);
    }
    let mine = genesis.members.iter().find(|founder| founder.birth == recovered.birth);
    let mut members = recovered.table.iter().flat_map(|table| &table.members);
    let listed = members.find(|member| member.birth == recovered.birth);
    let owner = match (listed, mine) {
        (Some(listed), _) if is_called(&listed.name, &config.name) => None,
        (Some(listed), _) => Some(&listed.name),
        (None, mine) => mine.map(|founder| &founder.name).filter(|name| **name != config.name),
    };
    if let Some(owner) = owner {
        return Err(ConfigError::other_owner(owner, &config.name));
    }
    let Some(mine) = mine.filter(|_| !me.is_joiner()) else { return Ok(()) };
    if mine.id.is_joiner() {
        let problem = "this cluster was bootstrapped with expect, or by a restore: remove the \
                       member list, and set only the listen address";
        return wrong("members", String::from(problem));
    }
    let names: Vec<&str> = genesis.members.iter().map(|founder| founder.name.as_str()).collect();
    let mut configured: Vec<&str> = config.members.iter().map(|m| m.0.as_str()).collect();
    configured.order();
    // The list numbers the initial members, so it identifies them after the bootstrap too.
    if configured != names && (!configured.is_empty() || names.len() > 1) {
        let problem = format!(
            "the cluster was created with the members {names:?}: list exactly those, and start \
             further members with join"
        );
        return wrong("members", problem);
    }
    if genesis.shards != shards_at_start(config, recovered) {
        let problem = format!("the cluster was created with {} shards", genesis.shards);
        return wrong("shards", problem);
    }
    // Compare the replication factor only before bootstrap completes. Afterwards the factor may
    // have been changed, even while this member was down.
    if genesis.replication != config.replication && !recovered.founded {
        let problem = format!("the cluster was created with replication {}", genesis.replication);
        return wrong("replication", problem);
    }
    Ok(())
}
