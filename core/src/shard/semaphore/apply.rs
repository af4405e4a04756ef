//! Applies semaphore commands.

use alloc::vec::Vec;

use bytes::Bytes;

use super::command::{
    Acquire, HOLDER_BYTES_MAX, HOLDER_VALUE_MAX, Kind, LEASE_MAX, LEASE_MIN, SemaphoreCommand,
    SemaphoreOutcome, Want,
};
use super::{Entered, Permits, Row};
use crate::extensions::Extensions;
use crate::format;
use crate::ids::Token;
use crate::shard::apply::{Applier, Stop, note};
use crate::shard::key::{self, NAME_MAX};
use crate::shard::pending::Pending;
use crate::store::{StoreError, View};

/// Returns the number of permits of a semaphore, or `None` if it does not exist.
pub(in crate::shard) fn permits(
    prefix: &[u8; key::PREFIX],
    view: &dyn View,
    pending: &mut Pending,
    name: &[u8],
) -> Result<Option<u32>, StoreError> {
    Ok(Permits::load(prefix, view, pending, name)?.map(|permits| permits.current))
}

/// Whether a command is within the limits that all replicas share.
pub(in crate::shard) fn is_within_limits(command: &SemaphoreCommand<&[u8]>) -> bool {
    let is_name = |name: &[u8]| (1..=NAME_MAX).contains(&name.len());
    let is_holder = |holder: &[u8]| (1..=HOLDER_BYTES_MAX).contains(&holder.len());
    let is_lease =
        |lease: u64| (LEASE_MIN.as_nanos()..=LEASE_MAX.as_nanos()).contains(&u128::from(lease));
    match command {
        SemaphoreCommand::Create { name, permits } => is_name(name) && *permits > 0,
        SemaphoreCommand::Acquire(acquire)
        | SemaphoreCommand::AcquireOnce { acquire, .. }
        | SemaphoreCommand::AcquireProvisional { acquire, .. } => {
            let Acquire { name, holder, want, lease, waits: _, value } = acquire;
            let is_named = match want {
                Want::Life => name.is_empty(),
                Want::Permit { create } => is_name(name) && *create != Some(0),
                Want::Shared | Want::Exclusive | Want::Lead => is_name(name),
            };
            is_named && is_holder(holder) && is_lease(*lease) && value.len() <= HOLDER_VALUE_MAX
        }
        SemaphoreCommand::Renew { name, holder, token: _, lease } => {
            name.len() <= NAME_MAX && is_holder(holder) && is_lease(*lease)
        }
        SemaphoreCommand::Keep { tokens: _ } => true,
        SemaphoreCommand::Release { name, holder, token: _ }
        | SemaphoreCommand::Withdraw { name, holder, call: _ } => {
            name.len() <= NAME_MAX && is_holder(holder)
        }
        SemaphoreCommand::Destroy { name } => is_name(name),
        SemaphoreCommand::Resize { name, permits, create, extensions: _ } => {
            is_name(name) && *permits > 0 && *create != Some(0)
        }
    }
}

impl Applier<'_> {
    /// Removes expired holders and waiters, and grants the freed permits to the next waiters.
    pub(in crate::shard) fn expire_semaphores(&mut self) {
        let now = self.state.meta.stamp;
        if self.state.semaphores.due().is_none_or(|due| due > now) {
            return;
        }
        let (mut ended, mut granted) = (Vec::new(), Vec::new());
        self.state.semaphores.expire(now, &mut ended, &mut granted);
        for &token in &ended {
            self.state.endings.unbind(token);
        }
        note(&mut self.trail, &(ended, granted));
    }

    pub(in crate::shard) fn apply_semaphore(
        &mut self,
        command: SemaphoreCommand<&[u8]>,
    ) -> Result<SemaphoreOutcome, Stop> {
        if let SemaphoreCommand::Acquire(Acquire { name, holder, .. })
        | SemaphoreCommand::AcquireOnce { acquire: Acquire { name, holder, .. }, .. }
        | SemaphoreCommand::AcquireProvisional {
            acquire: Acquire { name, holder, .. }, ..
        }
        | SemaphoreCommand::Renew { name, holder, .. } = command
            && self.is_being_released(name, holder)
        {
            return Ok(SemaphoreOutcome::Taken);
        }
        match command {
            SemaphoreCommand::Create { name, permits } => self.create(name, permits),
            SemaphoreCommand::Acquire(acquire) => self.acquire(&acquire, None, false),
            SemaphoreCommand::AcquireOnce { acquire, call } => {
                self.acquire(&acquire, Some(call), false)
            }
            SemaphoreCommand::AcquireProvisional { acquire, call } => {
                self.acquire(&acquire, Some(call), true)
            }
            SemaphoreCommand::Withdraw { name, holder, call } => {
                match self.state.semaphores.withdraw(name, holder, call) {
                    true => Ok(self.release(name, holder, None)),
                    false => Ok(SemaphoreOutcome::NotHeld),
                }
            }
            SemaphoreCommand::Renew { name, holder, token, lease } => {
                Ok(self.renew(name, holder, token, lease))
            }
            SemaphoreCommand::Keep { tokens } => Ok(self.keep(tokens)),
            SemaphoreCommand::Release { name, holder, token } => {
                Ok(self.release(name, holder, token))
            }
            SemaphoreCommand::Destroy { name } => self.destroy(name),
            SemaphoreCommand::Resize { name, permits, create, extensions: _ } => {
                self.resize(name, permits, create)
            }
        }
    }

    fn create(&mut self, name: &[u8], permits: u32) -> Result<SemaphoreOutcome, Stop> {
        if let Some(kind) = self.kind_in_use(name).filter(|&kind| kind != Kind::Semaphore) {
            return Ok(SemaphoreOutcome::OtherKind(kind));
        }
        match self.permits(name)? {
            Some(same) if same == permits => Ok(SemaphoreOutcome::Created),
            Some(_) if self.has_had(name, permits)? => Ok(SemaphoreOutcome::Created),
            Some(permits) => Ok(SemaphoreOutcome::Exists { permits }),
            None => {
                self.set_permits(name, Some(&Permits::new(permits)));
                Ok(SemaphoreOutcome::Created)
            }
        }
    }

    fn resize(
        &mut self,
        name: &[u8],
        permits: u32,
        create: Option<u32>,
    ) -> Result<SemaphoreOutcome, Stop> {
        if let Some(kind) = self.kind_in_use(name).filter(|&kind| kind != Kind::Semaphore) {
            return Ok(SemaphoreOutcome::OtherKind(kind));
        }
        let stored = Permits::load(&self.state.prefix, self.view, self.pending, name)?;
        let Some(mut row) = stored.or(create.map(Permits::new)) else {
            return Ok(SemaphoreOutcome::NotFound);
        };
        let previous = row.current;
        row.resize(permits);
        self.set_permits(name, Some(&row));
        Ok(SemaphoreOutcome::Resized { previous, extensions: Extensions::default() })
    }

    fn destroy(&mut self, name: &[u8]) -> Result<SemaphoreOutcome, Stop> {
        if let Some(kind) = self.kind_in_use(name).filter(|&kind| kind != Kind::Semaphore) {
            return Ok(SemaphoreOutcome::OtherKind(kind));
        }
        if self.permits(name)?.is_none() {
            return Ok(SemaphoreOutcome::NotFound);
        }
        self.set_permits(name, None);
        Ok(SemaphoreOutcome::Destroyed)
    }

    fn acquire(
        &mut self,
        acquire: &Acquire<&[u8]>,
        call: Option<u64>,
        is_provisional: bool,
    ) -> Result<SemaphoreOutcome, Stop> {
        let &Acquire { name, holder, want, lease, waits, value } = acquire;
        let kind = want.kind();
        if let Some(other) = self.kind_in_use(name).filter(|&other| other != kind) {
            return Ok(SemaphoreOutcome::OtherKind(other));
        }
        let known = if kind == Kind::Life { None } else { self.permits(name)? };
        let permits = match (want, known) {
            (Want::Permit { create: Some(requested) }, Some(permits))
                if requested != permits && !self.has_had(name, requested)? =>
            {
                return Ok(SemaphoreOutcome::Exists { permits });
            }
            (Want::Permit { .. }, Some(permits)) => permits,
            (Want::Permit { create: None }, None) => return Ok(SemaphoreOutcome::NotFound),
            (Want::Permit { create: Some(permits) }, None) => {
                self.set_permits(name, Some(&Permits::new(permits)));
                permits
            }
            (_, Some(_)) => return Ok(SemaphoreOutcome::OtherKind(Kind::Semaphore)),
            (_, None) => 0,
        };
        let copy = Bytes::copy_from_slice;
        let (name, holder, value) = (copy(name), copy(holder), copy(value));
        let calls = Vec::from_iter(call);
        let row = Row {
            name,
            holder,
            value,
            want,
            lease,
            ends: 0,
            is_held: false,
            calls,
            is_provisional,
        };
        let now = self.state.meta.stamp;
        Ok(match self.state.semaphores.enter(row, waits, permits, now) {
            Entered::Held { token, ends } => SemaphoreOutcome::Held { token, at: now, ends },
            Entered::Queued(token) => SemaphoreOutcome::Queued { token, at: now },
            Entered::Taken => SemaphoreOutcome::Taken,
            Entered::Upgrade => SemaphoreOutcome::Upgrade,
            Entered::Full => SemaphoreOutcome::Full,
        })
    }

    fn renew(&mut self, name: &[u8], holder: &[u8], token: Token, lease: u64) -> SemaphoreOutcome {
        let at = self.state.meta.stamp;
        let semaphores = &mut self.state.semaphores;
        let row = semaphores.rows.get_mut(&token);
        let Some(row) = row.filter(|row| row.name == name && row.holder == holder) else {
            return self.gone(name, token);
        };
        row.lease = row.lease.max(lease);
        // The caller that renews the lease now relies on it, so no `Withdraw` may release it.
        // `calls` might not list this caller, which could have read the token from the list of
        // holders instead of acquiring the lease.
        row.calls.clear();
        semaphores.touched.insert(token);
        let row = semaphores.renew(token, at).expect("just found");
        match row.is_held {
            true => SemaphoreOutcome::Held { token, at, ends: row.ends },
            false => SemaphoreOutcome::Queued { token, at },
        }
    }

    fn keep(&mut self, tokens: Vec<Token>) -> SemaphoreOutcome {
        let at = self.state.meta.stamp;
        let mut lost = tokens;
        lost.retain(|&token| self.state.semaphores.renew(token, at).is_none());
        SemaphoreOutcome::Kept { at, lost }
    }

    pub(in crate::shard) fn release(
        &mut self,
        name: &[u8],
        holder: &[u8],
        token: Option<Token>,
    ) -> SemaphoreOutcome {
        let now = self.state.meta.stamp;
        let semaphores = &mut self.state.semaphores;
        let has = semaphores.queues.get(name).and_then(|queue| queue.holders.get(holder)).copied();
        let Some(has) = has.filter(|has| token.is_none_or(|token| token == *has)) else {
            return token.map_or(SemaphoreOutcome::NotHeld, |token| self.gone(name, token));
        };
        let name = semaphores.remove(has);
        let mut granted = Vec::new();
        semaphores.grant(&name, now, &mut granted);
        self.state.endings.unbind(has);
        note(&mut self.trail, &granted);
        SemaphoreOutcome::Released
    }

    /// Returns the outcome for a token whose lease is not held: `Fenced` if the semaphore has a
    /// later holder.
    fn gone(&self, name: &[u8], token: Token) -> SemaphoreOutcome {
        let queue = self.state.semaphores.queues.get(name);
        let later = queue.and_then(|queue| queue.held.last()).is_some_and(|&last| last > token);
        if later { SemaphoreOutcome::Fenced } else { SemaphoreOutcome::NotHeld }
    }

    /// Whether a prepared transaction contains a release of the holder's lease. The transaction may
    /// already have committed, so the lease must not be granted or renewed.
    fn is_being_released(&self, name: &[u8], holder: &[u8]) -> bool {
        let (queues, transactions) = (&self.state.semaphores.queues, &self.state.transactions);
        let has = || queues.get(name)?.holders.get(holder);
        transactions.has_parts() && has().is_some_and(|&token| transactions.releases(token))
    }

    fn kind_in_use(&self, name: &[u8]) -> Option<Kind> {
        self.state.semaphores.queues.get(name).map(|queue| queue.kind)
    }

    fn permits(&mut self, name: &[u8]) -> Result<Option<u32>, Stop> {
        // A semaphore with holders or waiters has its permit count in memory.
        if let Some(queue) = self.state.semaphores.queues.get(name)
            && queue.kind == Kind::Semaphore
        {
            return Ok(Some(queue.permits).filter(|&permits| permits > 0));
        }
        if let Some(&known) = self.state.semaphores.known.get(name) {
            return Ok(known);
        }
        let found = permits(&self.state.prefix, self.view, self.pending, name)?;
        self.state.semaphores.know(Bytes::copy_from_slice(name), found);
        Ok(found)
    }

    /// Whether a semaphore had this number of permits before a resize. Only a caller with another
    /// number than the current one gets here, so the earlier numbers are not kept in memory.
    fn has_had(&mut self, name: &[u8], permits: u32) -> Result<bool, Stop> {
        if !self.has(format::RESIZES) {
            return Ok(false);
        }
        let stored = Permits::load(&self.state.prefix, self.view, self.pending, name)?;
        Ok(stored.is_some_and(|stored| stored.accepts(permits)))
    }

    fn set_permits(&mut self, name: &[u8], row: Option<&Permits>) {
        let now = self.state.meta.stamp;
        let (permits, encoded) = (row.map(|row| row.current), row.map(Permits::encode));
        let parts = encoded.as_deref().map(|encoded| [encoded]);
        let key = [&self.state.prefix[..], &key::semaphore(name)];
        self.pending.put(&key, parts.as_ref().map(|parts| &parts[..]));
        let mut granted = Vec::new();
        let name = Bytes::copy_from_slice(name);
        self.state.semaphores.know(name.clone(), permits);
        self.state.semaphores.set_permits(&name, permits.unwrap_or(0), now, &mut granted);
        note(&mut self.trail, &granted);
    }
}
