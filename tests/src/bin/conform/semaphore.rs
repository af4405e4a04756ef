//! Semaphores, locks, elections and keys with a TTL.

use std::collections::BTreeMap;
use std::time::Duration;

use libring::{Error, Lease, Node, Observer, Semaphore, Token};

use crate::{Answer, Call, Failed};

/// The objects that the calls of one node hold or observe.
#[derive(Default)]
pub(crate) struct Held {
    pub(crate) leases: BTreeMap<String, Lease>,
    observers: BTreeMap<String, Observer>,
}

/// Each call and its name in Rust.
pub(crate) const CALLS: &[(&str, &str)] = &[
    ("create", "Semaphore::create"),
    ("resize", "Semaphore::resize"),
    ("acquire", "Semaphore::acquire"),
    ("run", "Semaphore::run"),
    ("lock", "Lock::exclusive"),
    ("elect", "Election::elect"),
    ("observe", "Election::observe"),
    ("release", "Lease::release"),
    ("holder", "Lease::holder"),
    ("lost", "Lease::lost"),
    ("acquire_as", "Semaphore::acquire_as"),
    ("renew", "Semaphore::renew"),
    ("release_as", "Semaphore::release"),
    ("holders", "Semaphore::read"),
    ("contended", "Node::contended"),
    ("destroy", "Semaphore::destroy"),
    ("put_for", "Partition::put_with_ttl"),
    ("put_while_up", "Partition::put_while_up"),
];

impl Held {
    pub(crate) async fn call(&mut self, node: &Node, call: &Call) -> Result<Answer, Failed> {
        let done = Answer::default();
        let (name, held_as) = (call.text("name"), call.text("as"));
        let permits = call.number("permits").map(|n| u32::try_from(n).expect("few"));
        let mut semaphore = node.semaphore(&name, permits);
        if let Some(wait) = call.number("wait_ms") {
            semaphore = semaphore.with_wait(Duration::from_millis(wait));
        }
        if let Some(lease) = call.number("lease_ms") {
            semaphore = semaphore.with_lease(Duration::from_millis(lease));
        }
        let token = || Token(call.number("token").expect("a token"));
        let taken = || Failed("taken", Answer::default());
        let is_try = call.is("try");
        let lease = match &*call.name {
            "acquire" if is_try => semaphore.try_acquire().await?.ok_or_else(taken)?,
            "acquire" => semaphore.acquire().await?,
            "lock" => {
                let lock = node.lock(&name);
                match (call.is("shared"), is_try) {
                    (false, false) => lock.exclusive().await?,
                    (true, false) => lock.shared().await?,
                    (false, true) => lock.try_exclusive().await?.ok_or_else(taken)?,
                    (true, true) => lock.try_shared().await?.ok_or_else(taken)?,
                }
            }
            "elect" => node.election(&name).elect(call.bytes("value")).await?,
            "release" => {
                self.leases.remove(&held_as).expect("the lease was acquired").release().await?;
                return Ok(done);
            }
            "holder" => return Ok(done.bytes("holder", &[self.leases[&held_as].holder()])),
            "lost" => {
                self.leases[&held_as].lost().await;
                return Ok(done);
            }
            "observe" => {
                let new = || node.election(&name).observe();
                let observer = self.observers.entry(name.clone()).or_insert_with(new);
                let leader = observer.next().await?;
                let reply = leader.map(|leader| done.bytes("leader", &[&leader.value]));
                return Ok(reply.unwrap_or_default());
            }
            "create" | "resize" | "destroy" => return Ok(manage(&semaphore, call).await?),
            "run" => {
                let text = semaphore.run(async |_| "done").await?;
                return Ok(done.bytes("body", &[text.as_bytes()]));
            }
            "acquire_as" | "renew" => {
                let holder = call.bytes("holder");
                let holding = match &*call.name {
                    "renew" => semaphore.renew(holder, token()).await?,
                    _ => semaphore.acquire_as(holder).await?,
                };
                return Ok(done.with("token", holding.token.0));
            }
            "release_as" => {
                let released = semaphore.release(call.bytes("holder"), token()).await?;
                return Ok(done.with("released", released));
            }
            "holders" => {
                let info = semaphore.read().await?;
                let done = done.with("permits", info.permits).with("active", info.active);
                return Ok(done.with("waiting", info.waiting));
            }
            "contended" => {
                let all = node.contended().await?;
                return Ok(all
                    .iter()
                    .fold(done, |a, info| a.bytes("name", &[info.name.as_bytes()])));
            }
            _ => return self.put(node, call).await,
        };
        let token = lease.token().0;
        self.leases.insert(held_as, lease);
        Ok(done.with("token", token))
    }

    async fn put(&self, node: &Node, call: &Call) -> Result<Answer, Failed> {
        let partition = node.partition(&call.text("in"));
        let (key, value) = (call.bytes("key"), call.bytes("value"));
        let revision = match call.number("ms") {
            Some(time) => partition.put_with_ttl(key, value, Duration::from_millis(time)).await?,
            None => partition.put_while_up(key, value).await?,
        };
        Ok(Answer::default().with("revision", revision.0))
    }
}

async fn manage(semaphore: &Semaphore, call: &Call) -> Result<Answer, Error> {
    let done = Answer::default();
    match &*call.name {
        "create" => semaphore.create().await.map(|()| done),
        "destroy" => semaphore.destroy().await.map(|()| done),
        _ => {
            let to = call.text("to").parse().expect("a number");
            Ok(done.with("previous", semaphore.resize(to).await?))
        }
    }
}
