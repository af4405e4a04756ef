//! The validity of this member's leases. It may be understated, but is never overstated.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use libring::raw::{Action, Op, Reply, RequestId, SemaphoreAction, TransactionAction};
use libring::{Error, Event as NodeEvent, Token};
use ring_core::ids::Boot;
use ring_core::rng::Rng;
use ring_core::time::Instant;

use super::Machine;

pub(super) struct Leases {
    /// Begins the names of generated holders, and differs for each start.
    prefix: String,
    /// The leases of each holder. There is usually one.
    all: BTreeMap<Bytes, Vec<Lease>>,
    /// The leases that calls in flight may release. Another holder may get them before the reply.
    releasing: BTreeMap<RequestId, Vec<Release>>,
    /// The number of holders at which expired leases are next removed.
    sweep_at: usize,
}

struct Lease {
    name: Bytes,
    token: Token,
    until: Instant,
}

pub(super) struct Release {
    name: Bytes,
    holder: Bytes,
    /// `None` releases whichever lease the holder has.
    token: Option<Token>,
    /// Whether this is a step of a transaction. Core keeps renewing the lease if that fails.
    is_step: bool,
}

impl Machine {
    /// The name, the token and the time left of each valid lease of a holder.
    pub(crate) fn valid_leases(
        &self,
        holder: &[u8],
    ) -> impl Iterator<Item = (&[u8], Token, Duration)> {
        let is_valid = move |lease: &&Lease| {
            let mut releases = self.leases.releasing.values().flatten();
            self.now < lease.until && !releases.any(|it| it.holder == holder && it.ends(lease))
        };
        let leases = self.leases.all.get(holder).into_iter().flatten().filter(is_valid);
        leases.map(|lease| (&*lease.name, lease.token, lease.until.since(self.now)))
    }
}

impl Leases {
    pub(super) fn new(name: &str, seed: u64, boot: Boot) -> Self {
        let name = name.get(..name.floor_char_boundary(NAME_BYTES_MAX)).unwrap_or_default();
        // The boot counts the starts, in case a host repeats its seed.
        let prefix = format!("{name}/{:016x}", Rng::new(seed ^ boot.0).next());
        Self { prefix, all: BTreeMap::new(), releasing: BTreeMap::new(), sweep_at: 0 }
    }

    pub(super) fn new_holder(&self, op: u64) -> Bytes {
        format!("{}/{op}", self.prefix).into()
    }

    pub(super) fn add(
        &mut self,
        now: Instant,
        name: &str,
        holder: &Bytes,
        token: Token,
        until: Instant,
    ) {
        if self.all.len() >= self.sweep_at {
            self.all.retain(|_, leases| leases.iter().any(|lease| now < lease.until));
            self.sweep_at = 2 * self.all.len();
        }
        let leases = self.all.entry(holder.clone()).or_default();
        leases.retain(|lease| lease.name != name && now < lease.until);
        leases.push(Lease { name: name.to_owned().into(), token, until });
    }

    pub(super) fn on_releasing(&mut self, request: RequestId, released: Vec<Release>) {
        if !released.is_empty() {
            self.releasing.insert(request, released);
        }
    }

    /// Only a transaction that is known to have failed leaves its leases valid.
    pub(super) fn on_reply(&mut self, request: RequestId, result: &Result<Reply, Error>) {
        let released = self.releasing.remove(&request).unwrap_or_default();
        let may_have_committed =
            result.as_ref().map_or_else(Error::is_outcome_unknown, Reply::is_committed);
        for release in released.iter().filter(|it| !it.is_step || may_have_committed) {
            self.remove(release);
        }
    }

    pub(super) fn on_event(&mut self, event: &NodeEvent) {
        if let NodeEvent::LeaseLost { name, holder, token } = event {
            let name = name.clone().into();
            self.remove(&Release {
                name,
                holder: holder.clone(),
                token: Some(*token),
                is_step: false,
            });
        } else if let NodeEvent::LeaseRenewed { holder, token, until } = event {
            // Tokens count per shard, so the event is ambiguous if two of the holder's are equal.
            let leases = self.all.get_mut(holder).into_iter().flatten();
            let mut matching = leases.filter(|lease| lease.token == *token);
            if let Some(lease) = matching.next().filter(|_| matching.next().is_none()) {
                lease.until = *until;
            }
        }
    }

    pub(super) fn lose_all(&mut self) {
        self.all.clear();
    }

    fn remove(&mut self, release: &Release) {
        if let Some(leases) = self.all.get_mut(&release.holder) {
            leases.retain(|lease| !release.ends(lease));
        }
    }
}

impl Release {
    /// The leases that an action releases.
    pub(super) fn all_of(partition: &str, action: &Action) -> Vec<Self> {
        if let Action::Semaphore(SemaphoreAction::Release { holder, token }) = action {
            let name = partition.to_owned().into();
            return vec![Self { name, holder: holder.clone(), token: *token, is_step: false }];
        }
        let Action::Transaction(TransactionAction::Commit { ops }) = action else {
            return Vec::new();
        };
        let release = |op: &Op<Bytes>| {
            let Op::Release { name, holder, token } = op else { return None };
            Some(Self {
                name: name.clone(),
                holder: holder.clone(),
                token: Some(*token),
                is_step: true,
            })
        };
        ops.iter().filter_map(release).collect()
    }

    fn ends(&self, lease: &Lease) -> bool {
        self.name == lease.name && self.token.is_none_or(|token| token == lease.token)
    }
}

/// The longest part of the member's name in that of a holder.
const NAME_BYTES_MAX: usize = 64;
