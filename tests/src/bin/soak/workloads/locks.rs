//! Callers on two clients contend for locks. Each holder stores its fencing token in a transaction
//! that requires its lease, so the stored token must increase.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use libring::{Error, Lease, Node, Transaction};
use ring_core::rng::Rng;
use tokio::time::sleep;

use super::number;
use crate::Checked;
use crate::calls::Calls;

pub(super) struct Locks {
    nodes: [Node; 2],
    calls: Calls,
    locks: RefCell<BTreeMap<String, Seen>>,
}

/// What the callers have seen of one lock.
#[derive(Default)]
struct Seen {
    /// The last lease, until its release begins.
    holder: Weak<Lease>,
    token: u64,
    /// The greatest token whose transaction was acknowledged.
    stored_token: i64,
}

impl Locks {
    pub(super) fn new(nodes: &[Node; 2], calls: &Calls) -> Self {
        Self { nodes: nodes.clone(), calls: calls.clone(), locks: RefCell::default() }
    }

    pub(super) async fn hold(&self, caller: usize, rng: &mut Rng) -> Checked {
        let (node, name) = (&self.nodes[caller % 2], format!("lock-{}", rng.below(LOCKS)));
        let Ok(lease) = self.calls.count("lock", node.lock(&name).exclusive()).await else {
            return Ok(());
        };
        let lease = Rc::new(lease);
        self.check_holder(&lease)?;
        sleep(rng.duration(Duration::ZERO, HOLD_MAX)).await;
        self.store_token(node, &lease).await?;
        let lease = Rc::into_inner(lease).expect("the other references are weak");
        drop(self.calls.count("unlock", lease.release()).await);
        Ok(())
    }

    fn check_holder(&self, lease: &Rc<Lease>) -> Checked {
        // A grant that arrives after its lease has ended may follow that of a later holder.
        if !lease.is_held() {
            return Ok(());
        }
        let (name, token) = (lease.name(), lease.token().0);
        let mut locks = self.locks.borrow_mut();
        let seen = locks.entry(name.into()).or_default();
        if seen.holder.upgrade().is_some_and(|other| other.is_held()) {
            return Err(format!("{name} has two holders, with tokens {} and {token}", seen.token));
        }
        if token <= seen.token {
            return Err(format!("{name} has granted token {token} after {}", seen.token));
        }
        (seen.holder, seen.token) = (Rc::downgrade(lease), token);
        Ok(())
    }

    async fn store_token(&self, node: &Node, lease: &Lease) -> Checked {
        let (name, token) = (lease.name(), i64::try_from(lease.token().0).expect("63 bits"));
        let least = self.locks.borrow().get(name).map_or(0, |seen| seen.stored_token);
        let store = async |t: &Transaction| {
            let before = number(t.get("fenced", name.to_owned()).await?.as_deref());
            t.expect_held(lease);
            t.put("fenced", name.to_owned(), token.to_string());
            Ok::<_, Error>(before)
        };
        let Ok(before) = self.calls.count("fenced write", node.transact(store)).await else {
            return Ok(());
        };
        if !(least..token).contains(&before) {
            return Err(format!("token {token} of {name} replaced {before}; {least} was stored"));
        }
        let mut locks = self.locks.borrow_mut();
        let seen = locks.entry(name.into()).or_default();
        seen.stored_token = seen.stored_token.max(token);
        Ok(())
    }
}

const LOCKS: u64 = 3;
const HOLD_MAX: Duration = Duration::from_millis(200);
