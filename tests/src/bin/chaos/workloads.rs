//! What a Rust program does during one life.

mod queue;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use libring::{
    Bytes, Claim, Error, HandlerError, Incoming, Lease, Node, ProcSettings, Processor,
    ProcessorSettings, Range, Request, Transaction,
};
use tokio::time::{sleep, timeout};

use crate::journal::{CONCURRENCY, Call, Event, Finally, Journal};
use crate::scenario::{Control, seconds};

pub(crate) struct Life {
    id: u64,
    node: Node,
    journal: Journal,
    control: Rc<Control>,
    is_client: bool,
    is_closing: Cell<bool>,
}

impl Life {
    pub(crate) fn new(
        node: &Node,
        journal: &Journal,
        control: &Rc<Control>,
        is_client: bool,
    ) -> Self {
        let (node, journal, control) = (node.clone(), journal.clone(), Rc::clone(control));
        Self { id: journal.next_id(), node, journal, control, is_client, is_closing: false.into() }
    }

    /// Runs all workloads until the node closes or the run ends.
    pub(crate) async fn work(&self) {
        if !self.is_client && !self.control.is_shared {
            self.handle_requests();
        }
        tokio::join!(
            biased;
            self.repeat(500, async || self.use_key().await),
            self.repeat(2000, async || _ = self.append(self.below(KEYS), self.below(KEYS)).await),
            self.repeat(2000, async || drop(self.watch().await)),
            self.repeat(2000, async || drop(self.hold_lease().await)),
            self.repeat(2000, async || drop(self.hold_by_name().await)),
            self.repeat(500, async || self.cancel_by_name().await),
            self.repeat(300, async || self.request().await),
            self.repeat(4000, async || self.commit().await),
            self.process(),
            self.repeat(8000, async || self.add_job().await),
            self.work_on_queue(),
        );
    }

    pub(crate) async fn close(&self) {
        self.is_closing.set(true);
        self.journal.record(Event::Closing { life: self.id });
        self.node.clone().close().await.unwrap();
    }

    fn is_active(&self) -> bool {
        !self.is_closing.get() && !self.control.is_ending.get()
    }

    async fn repeat(&self, pause_max: u64, step: impl AsyncFn()) {
        while self.is_active() {
            step().await;
            sleep(self.up_to(Duration::from_millis(pause_max))).await;
        }
    }

    fn below(&self, limit: u64) -> u64 {
        self.journal.sim.random() % limit
    }

    pub(crate) fn up_to(&self, time: Duration) -> Duration {
        Duration::from_millis(1 + self.below(time.as_millis().try_into().unwrap()))
    }

    async fn use_key(&self) {
        let key = self.below(KEYS);
        let put = async |id: u64| {
            let revision = self.node.partition("keys").put(key.to_string(), id.to_string()).await?;
            Ok(vec![vec![revision.0]])
        };
        let _: bool = match self.below(2) {
            0 => self.journal.call(Call::Put(key), put).await,
            _ => self.get(key).await,
        };
    }

    pub(crate) async fn get(&self, key: u64) -> bool {
        let get = async |_| {
            let found = self.node.partition("keys").get(key.to_string()).await?;
            Ok(Vec::from_iter(found.map(|found| vec![number(&found.value), found.revision.0])))
        };
        self.journal.call(Call::Get(key), get).await
    }

    pub(crate) async fn append(&self, first: u64, second: u64) -> bool {
        let append = async |id: u64| {
            let work = async move |transaction: &Transaction| {
                let (mut lists, mut text) = (Vec::new(), String::new());
                for list in [first, second] {
                    let found = transaction.get(&format!("list-{list}"), "list").await?;
                    text = String::from_utf8(found.unwrap_or_default().into()).unwrap();
                    lists.push(text.split_whitespace().map(|it| it.parse().unwrap()).collect());
                }
                transaction.put(&format!("list-{second}"), "list", format!("{text} {id}"));
                Ok(lists)
            };
            self.node.transact(work).await
        };
        self.journal.call(Call::Append(first, second), append).await
    }

    async fn watch(&self) -> Result<(), Error> {
        let (id, mut watch) =
            (self.journal.next_id(), self.node.partition("keys").watch(Range::all()).await?);
        let read = async {
            while let Ok(change) = watch.next().await {
                let (revision, value) = (change.revision.0, number(&change.value.unwrap()));
                self.journal.record(Event::Change { watch: id, revision, value });
            }
        };
        let end = self.journal.sim.now() + self.up_to(seconds(200));
        let wait = async {
            while self.is_active() && self.journal.sim.now() < end {
                sleep(seconds(1)).await;
            }
        };
        tokio::select! {
            biased;
            () = read => Ok(()),
            () = wait => Ok(()),
        }
    }

    /// Holds the lock or the leadership. Some waits are cancelled, and some leases are dropped.
    async fn hold_lease(&self) -> Result<(), Error> {
        let (lock, election) = (self.node.lock("lock"), self.node.election("election"));
        let acquire = async {
            match self.below(2) {
                0 => lock.with_lease(seconds(10)).with_wait(seconds(2)).exclusive().await,
                _ => election.with_lease(seconds(3)).with_wait(seconds(2)).elect("me").await,
            }
        };
        let limit = if self.below(4) == 0 { self.up_to(seconds(1)) } else { seconds(3600) };
        let Ok(lease): Result<Result<Lease, _>, _> = timeout(limit, acquire).await else {
            return Ok(());
        };
        let (id, lease) = (self.journal.next_id(), lease?);
        for _ in 0..=self.below(120) {
            self.record_held(id, lease.name(), lease.token().0, lease.left());
            sleep(Duration::from_millis(20)).await;
        }
        self.journal.record(Event::Released { id });
        if self.below(4) == 0 { Ok(()) } else { lease.release().await }
    }

    async fn hold_by_name(&self) -> Result<(), Error> {
        let id = self.journal.next_id();
        let permit = self.node.semaphore("permit", 1).with_lease(seconds(2)).with_wait(seconds(3));
        let held = permit.acquire_as(id.to_string()).await?;
        self.record_held(id, "permit", held.token.0, held.left);
        sleep(self.up_to(seconds(1))).await;
        let held = permit.renew(id.to_string(), held.token).await?;
        self.record_held(id, "permit", held.token.0, held.left);
        if self.below(4) > 0 {
            self.journal.record(Event::Released { id });
            permit.release(id.to_string(), held.token).await?;
        }
        Ok(())
    }

    /// Cancels the acquires of a named holder. A lease that is left behind outlasts the run.
    async fn cancel_by_name(&self) {
        if !self.is_client || !self.control.is_calm.get() {
            return;
        }
        let holder = self.journal.next_id().to_string();
        let permit = self.node.semaphore("long", 1).with_lease(seconds(3600));
        if let Ok(Ok(held)) =
            timeout(self.up_to(seconds(1)), permit.acquire_as(holder.clone())).await
        {
            sleep(seconds(1)).await;
            while permit.release(holder.clone(), held.token).await.is_err() {}
        }
    }

    fn record_held(&self, id: u64, name: &str, token: u64, left: Duration) {
        let left = left.as_millis().try_into().unwrap();
        self.journal.record(Event::Held { id, life: self.id, name: name.into(), token, left });
    }

    fn handle_requests(&self) {
        let journal = self.journal.clone();
        let handler = move |request: Incoming| {
            journal.record(Event::Handled { request: number(request.body()) });
            let time = Duration::from_millis(journal.sim.random() % 300);
            async move {
                sleep(time).await;
                Ok::<_, HandlerError>(Bytes::new())
            }
        };
        self.node.handle("work", handler).unwrap();
        self.node.serve();
    }

    async fn request(&self) {
        let is_once = self.below(2) == 0;
        let send = async |id: u64| {
            let request = Request::new("work").body(id.to_string());
            let request = if is_once { request.once() } else { request };
            self.node.request(id.to_string(), request).await.map(|_| Vec::new())
        };
        if self.is_client && !self.control.is_shared {
            self.journal.call(Call::Request(is_once), send).await;
        }
    }

    async fn commit(&self) {
        let commit = async |id: u64| {
            self.node.topic("jobs").commit(id.to_string()).await.map(|_| Vec::new())
        };
        self.journal.call(Call::Commit, commit).await;
    }

    async fn process(&self) {
        let mut worker = None;
        while self.is_client && self.is_active() {
            if worker.is_none() {
                worker = self.start_worker().await.ok();
            }
            sleep(Duration::from_millis(200)).await;
        }
        if let Some(worker) = worker {
            worker.stop().await;
        }
    }

    /// Some attempts fail, and some outlast their run time.
    pub(crate) async fn start_worker(&self) -> Result<Processor, Error> {
        let (journal, life) = (self.journal.clone(), self.id);
        let handler = move |claim: Claim| {
            let (id, job) = (journal.next_id(), number(&claim.records()[0].body));
            journal.record(Event::Run { id, life, job, charged: claim.reclaims.into() });
            let (ran, luck) =
                (Finally(journal.clone(), Event::Ran { id }), journal.sim.random() % 20);
            async move {
                let _ran = ran;
                sleep(Duration::from_millis(if luck == 0 { 5000 } else { luck * 20 })).await;
                if luck == 1 {
                    Err(HandlerError::new(1, "bad luck"))
                } else {
                    Ok(vec![job.to_string().into()])
                }
            }
        };
        let proc = ProcSettings::new().max_reclaims(1000).reclaim_timeout(seconds(2));
        let settings =
            ProcessorSettings::new(&["jobs"]).to(&["done"]).shared().concurrency(CONCURRENCY);
        let settings = settings.max_run_time(seconds(3)).proc(proc.backoff(seconds(1), seconds(1)));
        self.node.processor_with("work", settings, handler).await
    }
}

pub(crate) fn number(text: &[u8]) -> u64 {
    str::from_utf8(text).unwrap().parse().unwrap()
}

/// The number of keys, and of lists.
pub(crate) const KEYS: u64 = 4;
