//! Semaphores, locks and elections.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Failure, Reply, SemaphoreAction};
use ring_core::error::Refused;
use ring_core::ids::{RequestId, Token};
use ring_core::shard::command::WATCH_WAIT;
use ring_core::shard::semaphore::command::{
    Holder, SemaphoreAnswer, SemaphoreInfo, SemaphoreOutcome, Want,
};
use tokio::sync::oneshot;

use crate::error::{Error, SemaphoreError};
use crate::node::{Inner, Node};
use crate::shared::Shared;
use crate::shared::calls::wrong;
use crate::shared::leases::Held;
use crate::sys::coop::on_any_executor;

/// A semaphore: so many may hold it at once, and others wait for their turn, first come, first
/// served. Cheap to clone.
///
/// What is held is a [`Lease`]: this node renews it, and when the process dies or is cut off it
/// ends by itself after [`Semaphore::with_lease`] (10 s). Errors are those of [`Error`]; what the
/// semaphore itself says is [`Error::Semaphore`].
#[derive(Clone, Debug)]
pub struct Semaphore {
    place: Place,
    permits: Option<u32>,
}

/// A read/write lock: one holder alone, or several that share it. Cheap to clone.
///
/// Waiters are served in the order in which they came, so that nobody starves. See [`Semaphore`]
/// for leases and errors.
#[derive(Clone, Debug)]
pub struct Lock {
    place: Place,
}

/// An election: at most one of those who stand leads, and everybody can see who. Cheap to clone.
///
/// See [`Semaphore`] for leases and errors.
#[derive(Clone, Debug)]
pub struct Election {
    place: Place,
}

/// What is common to all of them.
#[derive(Clone, Debug)]
struct Place {
    node: Arc<Inner>,
    name: Arc<str>,
    lease: Duration,
    wait: Duration,
}

/// A permit, a lock or a leadership that this node holds and renews. To drop it gives it back.
///
/// A holder that was stopped for longer than its lease may go on before it notices. A resource that
/// must not be touched by two holders takes the [token](Lease::token) with each access and refuses
/// one that is lower than the last it saw.
pub struct Lease {
    shared: Arc<Shared>,
    name: Arc<str>,
    holder: Bytes,
    held: Arc<Held>,
    released: bool,
}

/// What a holder has that names itself and renews by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Holding {
    /// A fencing token: greater than that of any holder before.
    pub token: Token,
    /// How much longer it may be relied on, from the moment of the answer.
    pub left: Duration,
}

/// Who leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Leader {
    /// What it lets others read: an address, say.
    pub value: Bytes,
    /// Its token: greater than that of any leader before.
    pub token: Token,
    /// The holder's name.
    pub holder: Bytes,
}

/// Follows who leads.
#[derive(Debug)]
pub struct Observer {
    place: Place,
    known: Option<Option<Token>>,
}

impl Node {
    /// A semaphore. With a number of permits it is made when it is first used; without, it must
    /// exist.
    ///
    /// A name that begins with `{partition}` lives in the shard of that partition.
    #[must_use]
    pub fn semaphore(&self, name: &str, permits: impl Into<Option<u32>>) -> Semaphore {
        Semaphore { place: Place::new(self, name), permits: permits.into() }
    }

    /// A read/write lock. It need not be made.
    #[must_use]
    pub fn lock(&self, name: &str) -> Lock {
        Lock { place: Place::new(self, name) }
    }

    /// An election. It need not be made.
    #[must_use]
    pub fn election(&self, name: &str) -> Election {
        let place = Place { wait: A_YEAR, ..Place::new(self, name) };
        Election { place }
    }

    /// The semaphores, locks and elections for which most wait now, those with the most waiters
    /// first.
    ///
    /// # Errors
    /// A shard did not answer within the default deadline, or this node has ended.
    pub async fn contended(&self) -> Result<Vec<SemaphoreInfo>, Error> {
        let shared = &self.inner.shared;
        let mut asked = Vec::new();
        for shard in shared.shards() {
            let action = Action::Semaphore(SemaphoreAction::Busiest { shard });
            asked.push(shared.calls.call("", action, shared.options.deadline)?);
        }
        let mut all = Vec::new();
        for answer in asked {
            let reply = on_any_executor(answer).await.unwrap_or(Err(Refused::Halted.into()))?;
            let Reply::SemaphoreAnswer(answer) = reply else { return wrong(&reply) };
            let SemaphoreAnswer::Busiest(busiest) = *answer else {
                return Err(Failure::Malformed.into());
            };
            all.extend(busiest);
        }
        all.sort_by(|a, b| b.waiting.cmp(&a.waiting).then_with(|| a.name.cmp(&b.name)));
        Ok(all)
    }
}

impl Semaphore {
    /// The same semaphore, whose leases last this long without being renewed: 100 ms to 24 hours.
    #[must_use]
    pub fn with_lease(mut self, lease: Duration) -> Self {
        self.place.lease = lease;
        self
    }

    /// The same semaphore, whose callers wait this long for their turn.
    #[must_use]
    pub fn with_wait(mut self, wait: Duration) -> Self {
        self.place.wait = wait;
        self
    }

    /// Makes it, unless it exists with as many permits.
    ///
    /// # Errors
    /// [`SemaphoreError::Exists`] when it has another number; see [`Semaphore`].
    pub async fn create(&self) -> Result<(), Error> {
        let Some(permits) = self.permits else {
            let what = "a semaphore that is to be made without a number of permits";
            return Err(Refused::Invalid { what }.into());
        };
        let reply = self.place.call(SemaphoreAction::Create { permits }).await?;
        is(&reply, &SemaphoreOutcome::Created)
    }

    /// Waits for a permit.
    ///
    /// # Errors
    /// [`SemaphoreError::Taken`] when its turn did not come in time; see [`Semaphore`].
    pub async fn acquire(&self) -> Result<Lease, Error> {
        self.place.acquire(self.want(), self.place.wait, Bytes::new()).await
    }

    /// A permit if one is free.
    ///
    /// # Errors
    /// See [`Semaphore`].
    pub async fn try_acquire(&self) -> Result<Option<Lease>, Error> {
        self.place.try_acquire(self.want()).await
    }

    /// Runs something while it holds a permit. When the lease is lost it is cancelled, that is
    /// dropped where it waits.
    ///
    /// # Errors
    /// [`SemaphoreError::Lost`] when it was cancelled; see [`Semaphore::acquire`].
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&Lease) -> T) -> Result<T, Error> {
        self.acquire().await?.run(work).await
    }

    /// Takes a permit for a holder that names itself, and renews by itself. One that asks again
    /// gets what it has, also from another process. Two tasks must not share a name. A call that
    /// fails or is dropped never ends a lease that another call has returned.
    ///
    /// # Errors
    /// [`SemaphoreError::Taken`] when its turn did not come in time; see [`Semaphore`].
    pub async fn acquire_as(&self, holder: impl Into<Bytes>) -> Result<Holding, Error> {
        let action = SemaphoreAction::Acquire {
            holder: holder.into(),
            want: self.want(),
            lease: self.place.lease,
            wait: self.place.wait,
            keep: false,
            value: Bytes::new(),
        };
        let (answer, answered) = oneshot::channel();
        let reply =
            self.place.enter(action, move |reply| drop(answer.send(reply)), answered).await?;
        self.place.holding(&reply)
    }

    /// Makes a lease last from now on. It never shortens one.
    ///
    /// # Errors
    /// [`SemaphoreError::NotHeld`] or [`SemaphoreError::Fenced`] when it is over; see
    /// [`Semaphore`].
    pub async fn renew(&self, holder: impl Into<Bytes>, token: Token) -> Result<Holding, Error> {
        let (holder, lease) = (holder.into(), self.place.lease);
        let deadline = self.place.wait.max(self.place.node.shared.options.deadline);
        let action = SemaphoreAction::Renew { holder, token, lease };
        self.place.holding(&self.place.call_within(action, deadline).await?)
    }

    /// Gives a permit back. False: the holder had none any more.
    ///
    /// # Errors
    /// [`SemaphoreError::Fenced`] when its lease had ended and somebody else has had its turn; see
    /// [`Semaphore`].
    pub async fn release(&self, holder: impl Into<Bytes>, token: Token) -> Result<bool, Error> {
        let action = SemaphoreAction::Release { holder: holder.into(), token: Some(token) };
        let reply = self.place.call(action).await?;
        if reply == Reply::Semaphore(SemaphoreOutcome::NotHeld) {
            return Ok(false);
        }
        is(&reply, &SemaphoreOutcome::Released).map(|()| true)
    }

    /// Who holds it and how many wait.
    ///
    /// # Errors
    /// [`SemaphoreError::NotFound`]; see [`Semaphore`].
    pub async fn read(&self) -> Result<SemaphoreInfo, Error> {
        self.place.read().await
    }

    /// Removes it. Waiters are told; permits that are out count until they end, also for a new
    /// semaphore of this name.
    ///
    /// # Errors
    /// [`SemaphoreError::NotFound`]; see [`Semaphore`].
    pub async fn destroy(&self) -> Result<(), Error> {
        let reply = self.place.call(SemaphoreAction::Destroy).await?;
        is(&reply, &SemaphoreOutcome::Destroyed)
    }

    fn want(&self) -> Want {
        Want::Permit { create: self.permits }
    }
}

impl Lock {
    /// The same lock, whose leases last this long without being renewed: 100 ms to 24 hours.
    #[must_use]
    pub fn with_lease(mut self, lease: Duration) -> Self {
        self.place.lease = lease;
        self
    }

    /// The same lock, whose callers wait this long for their turn.
    #[must_use]
    pub fn with_wait(mut self, wait: Duration) -> Self {
        self.place.wait = wait;
        self
    }

    /// Waits until it holds the lock alone.
    ///
    /// # Errors
    /// [`SemaphoreError::Taken`] when its turn did not come in time; see [`Semaphore`].
    pub async fn exclusive(&self) -> Result<Lease, Error> {
        self.place.acquire(Want::Exclusive, self.place.wait, Bytes::new()).await
    }

    /// Waits until it holds the lock beside others that share it.
    ///
    /// # Errors
    /// As [`Lock::exclusive`].
    pub async fn shared(&self) -> Result<Lease, Error> {
        self.place.acquire(Want::Shared, self.place.wait, Bytes::new()).await
    }

    /// The lock alone, if it is free.
    ///
    /// # Errors
    /// See [`Semaphore`].
    pub async fn try_exclusive(&self) -> Result<Option<Lease>, Error> {
        self.place.try_acquire(Want::Exclusive).await
    }

    /// The lock beside others that share it, if nobody has it alone or waits for it.
    ///
    /// # Errors
    /// See [`Semaphore`].
    pub async fn try_shared(&self) -> Result<Option<Lease>, Error> {
        self.place.try_acquire(Want::Shared).await
    }

    /// Runs something while it holds the lock alone. When the lease is lost it is cancelled, that
    /// is dropped where it waits.
    ///
    /// # Errors
    /// [`SemaphoreError::Lost`] when it was cancelled; see [`Lock::exclusive`].
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&Lease) -> T) -> Result<T, Error> {
        self.exclusive().await?.run(work).await
    }

    /// Who holds it and how many wait.
    ///
    /// # Errors
    /// [`SemaphoreError::NotFound`] when nobody holds it; see [`Semaphore`].
    pub async fn read(&self) -> Result<SemaphoreInfo, Error> {
        self.place.read().await
    }
}

impl Election {
    /// The same election, whose leader is given up this long after it was heard last: 100 ms to 24
    /// hours.
    #[must_use]
    pub fn with_lease(mut self, lease: Duration) -> Self {
        self.place.lease = lease;
        self
    }

    /// The same election, in which who stands gives up after this time. Without, it stands until it
    /// leads or is dropped.
    #[must_use]
    pub fn with_wait(mut self, wait: Duration) -> Self {
        self.place.wait = wait;
        self
    }

    /// Stands for election, and resolves when it leads. Everybody can read its value. To resign,
    /// release or drop the lease.
    ///
    /// # Errors
    /// See [`Semaphore`].
    pub async fn elect(&self, value: impl Into<Bytes>) -> Result<Lease, Error> {
        self.place.acquire(Want::Lead, self.place.wait, value.into()).await
    }

    /// Follows who leads: the first answer says who does now.
    #[must_use]
    pub fn observe(&self) -> Observer {
        Observer { place: self.place.clone(), known: None }
    }

    /// Who leads and how many stand for election.
    ///
    /// # Errors
    /// [`SemaphoreError::NotFound`] when nobody does; see [`Semaphore`].
    pub async fn read(&self) -> Result<SemaphoreInfo, Error> {
        self.place.read().await
    }
}

impl Observer {
    /// Who leads, or none, as soon as that is another than the last answer said. Leaders in between
    /// may be left out. It waits through an outage of any length, and the future may be dropped.
    ///
    /// # Errors
    /// The node has ended, the call is not allowed, or the cluster was replaced by another.
    pub async fn next(&mut self) -> Result<Option<Leader>, Error> {
        loop {
            let action = SemaphoreAction::Leader { known: self.known };
            let deadline = self.place.node.shared.options.deadline.saturating_add(WATCH_WAIT);
            let reply = match self.place.call_within(action, deadline).await {
                Ok(reply) => reply,
                Err(error) => {
                    self.place.node.before_retry(error).await?;
                    continue;
                }
            };
            let Reply::SemaphoreAnswer(answer) = reply else { return refused(&reply) };
            let SemaphoreAnswer::Leader(leader) = *answer else {
                return Err(Failure::Malformed.into());
            };
            let token = leader.as_ref().map(|leader| leader.token);
            if self.known != Some(token) {
                self.known = Some(token);
                let to_leader =
                    |Holder { holder, token, value, .. }| Leader { value, token, holder };
                return Ok(leader.map(to_leader));
            }
        }
    }
}

impl Lease {
    /// The name of the semaphore, lock or election.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// A fencing token: greater than that of any holder before.
    #[must_use]
    pub fn token(&self) -> Token {
        self.held.token
    }

    /// The name that this node gave to its holder.
    #[must_use]
    pub fn holder(&self) -> &Bytes {
        &self.holder
    }

    /// How much longer it may be relied on, if it is not renewed; zero: it is lost.
    #[must_use]
    pub fn left(&self) -> Duration {
        self.held.until().since(self.shared.clock.instant())
    }

    /// Whether it may still be relied on.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.left().is_zero()
    }

    /// Resolves when the lease is lost, a moment before somebody else can have it: a tenth of the
    /// lease, a second at most.
    pub async fn lost(&self) {
        self.held.lost().await;
    }

    /// Gives it back, and resolves when the next holder can have it.
    ///
    /// # Errors
    /// It was lost before, or that is not known; it ends with its lease then.
    pub async fn release(mut self) -> Result<(), Error> {
        let (answer, answered) = oneshot::channel();
        self.submit_release(move |result| drop(answer.send(result)))?;
        let reply = on_any_executor(answered).await.unwrap_or(Err(Refused::Halted.into()))?;
        is(&reply, &SemaphoreOutcome::Released)
    }

    /// Runs something under it, and gives it back. When the lease is lost the work is cancelled,
    /// that is dropped where it waits.
    ///
    /// # Errors
    /// [`SemaphoreError::Lost`] when it was cancelled.
    pub async fn run<T>(self, work: impl AsyncFnOnce(&Self) -> T) -> Result<T, Error> {
        let done = tokio::select! {
            biased;
            () = self.lost() => return Err(SemaphoreError::Lost.into()),
            done = work(&self) => done,
        };
        // What the work came to counts; a lease that was not given back ends by itself.
        let _: Result<(), Error> = self.release().await;
        Ok(done)
    }

    fn submit_release(
        &mut self,
        done: impl FnOnce(Result<Reply, Error>) + Send + 'static,
    ) -> Result<(), Error> {
        self.released = true;
        self.shared.events.held.remove(&self.holder);
        let (holder, token) = (self.holder.clone(), Some(self.held.token));
        let action = Action::Semaphore(SemaphoreAction::Release { holder, token });
        let deadline = self.shared.options.deadline;
        let done = Box::new(move |_, result| done(result));
        self.shared.calls.begin(&self.name, action, deadline, done).map(drop)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if !self.released {
            // The node has ended otherwise, and with it what it held.
            let _: Result<(), Error> = self.submit_release(drop);
        }
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease")
            .field("name", &self.name)
            .field("token", &self.token())
            .field("left", &self.left())
            .finish_non_exhaustive()
    }
}

impl Place {
    fn new(node: &Node, name: &str) -> Self {
        let wait = node.inner.shared.options.deadline;
        Self { node: Arc::clone(&node.inner), name: name.into(), lease: LEASE, wait }
    }

    async fn call(&self, action: SemaphoreAction) -> Result<Reply, Error> {
        self.call_within(action, self.node.shared.options.deadline).await
    }

    async fn call_within(
        &self,
        action: SemaphoreAction,
        deadline: Duration,
    ) -> Result<Reply, Error> {
        self.node.shared.calls.ask(&self.name, Action::Semaphore(action), deadline).await
    }

    fn holding(&self, reply: &Reply) -> Result<Holding, Error> {
        let Reply::Held { token, until } = *reply else { return refused(reply) };
        Ok(Holding { token, left: until.since(self.node.shared.clock.instant()) })
    }

    async fn read(&self) -> Result<SemaphoreInfo, Error> {
        let reply = self.call(SemaphoreAction::Read).await?;
        let Reply::SemaphoreAnswer(answer) = reply else { return refused(&reply) };
        let SemaphoreAnswer::Info(info) = *answer else { return Err(Failure::Malformed.into()) };
        info.ok_or(SemaphoreError::NotFound.into())
    }

    async fn try_acquire(&self, want: Want) -> Result<Option<Lease>, Error> {
        match self.acquire(want, Duration::ZERO, Bytes::new()).await {
            Ok(lease) => Ok(Some(lease)),
            Err(Error::Semaphore(SemaphoreError::Taken)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn acquire(&self, want: Want, wait: Duration, value: Bytes) -> Result<Lease, Error> {
        let shared = &self.node.shared;
        let holder = new_holder(shared);
        let (answer, answered) = oneshot::channel();
        let done = {
            let (shared, name, holder) =
                (Arc::clone(shared), Arc::clone(&self.name), holder.clone());
            move |result: Result<Reply, Error>| {
                let result = result.and_then(|reply| {
                    let Reply::Held { token, until } = reply else { return refused(&reply) };
                    let held = shared.events.held.add(holder.clone(), token, until);
                    Ok(Lease { shared, name, holder, held, released: false })
                });
                // If nobody waits any more the lease is dropped here, and given back.
                let _: Result<(), Result<Lease, Error>> = answer.send(result);
            }
        };
        let action =
            SemaphoreAction::Acquire { holder, want, lease: self.lease, wait, keep: true, value };
        self.enter(action, done, answered).await
    }

    /// Runs an acquire whose result `done` passes to `answered`. Dropping the future cancels it.
    async fn enter<T>(
        &self,
        action: SemaphoreAction,
        done: impl FnOnce(Result<Reply, Error>) + Send + 'static,
        answered: oneshot::Receiver<Result<T, Error>>,
    ) -> Result<T, Error> {
        let shared = &self.node.shared;
        let mut deadline = shared.options.deadline;
        if let SemaphoreAction::Acquire { wait, .. } = action {
            deadline = deadline.max(wait);
        }
        let done = Box::new(|_, result| done(result));
        let request = shared.calls.begin(&self.name, Action::Semaphore(action), deadline, done)?;
        let mut leaver = Leaver { shared, request: Some(request) };
        let result = on_any_executor(answered).await.unwrap_or(Err(Refused::Halted.into()));
        leaver.request = None;
        result
    }
}

/// A name that no other holder has: it says who it is, so that people can see who holds something.
pub(crate) fn new_holder(shared: &Shared) -> Bytes {
    static LAST: AtomicU64 = AtomicU64::new(0);
    let number = LAST.fetch_add(1, Ordering::Relaxed);
    let name = &shared.options.name;
    let name = &name[..name.floor_char_boundary(NAME_SHOWN)];
    Bytes::from(format!("{name}/{:08x}/{number}", shared.start))
}

/// Cancels an acquire when its future is dropped, so that it blocks no other waiter.
struct Leaver<'a> {
    shared: &'a Shared,
    /// None once the caller has its result.
    request: Option<RequestId>,
}

impl Drop for Leaver<'_> {
    fn drop(&mut self) {
        if let Some(request) = self.request {
            let action = Action::Semaphore(SemaphoreAction::Cancel(request));
            let (deadline, done) = (self.shared.options.deadline, Box::new(|_, _| ()));
            // It fails only if the node has ended, and the acquire with it.
            let _: Result<_, Error> = self.shared.calls.begin("", action, deadline, done);
        }
    }
}

/// Whether the reply is the one that was hoped for.
fn is(reply: &Reply, hoped: &SemaphoreOutcome) -> Result<(), Error> {
    let is_so = matches!(reply, Reply::Semaphore(outcome) if outcome == hoped);
    if is_so { Ok(()) } else { refused(reply) }
}

/// What a semaphore says no with.
fn refused<T>(reply: &Reply) -> Result<T, Error> {
    let Reply::Semaphore(outcome) = reply else { return wrong(reply) };
    SemaphoreError::of(outcome).map_or_else(|| wrong(reply), |error| Err(error.into()))
}

/// How long a lease lasts when nothing else is said.
const LEASE: Duration = Duration::from_secs(10);
/// How long one stands for election who does not say it.
const A_YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
/// Bytes of the node's name in that of its holders.
const NAME_SHOWN: usize = 200;
