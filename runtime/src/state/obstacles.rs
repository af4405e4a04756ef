//! Why a node is not up yet: the reason in the warning and in the timeout of a waiting open.

use ring_core::event::Event;
use ring_core::ordered::OrdMap;
use ring_core::registry::ChangeRefused;
use ring_core::wire::message::Refusal;

use crate::error::refusal::explain_refused;

/// What has kept a node from coming up, apart from rejections by its peers.
#[derive(Default)]
pub(crate) struct Obstacles {
    refusal: Option<ChangeRefused>,
    /// What peer discovery is waiting for.
    discovery: Option<String>,
    /// The last problem at each address that has not been reached since.
    unreached: OrdMap<String, String>,
}

impl Obstacles {
    pub(crate) fn on_event(&mut self, event: &Event) {
        if let Event::ChangeRefused { reason } = event {
            self.refusal = Some(*reason);
        } else if let Event::Gathering { missing: Some(name), .. } = event {
            self.discovery = Some(format!("only member {name:?} knows whether the cluster exists"));
        } else if let Event::Gathering { found, expect, .. } = event {
            let count = found.len();
            self.discovery = Some(format!("it has found {count} of {expect} initial members"));
        } else if let Event::PeerConnected { address: Some(address), .. } = event {
            self.on_reached(address);
        } else if let Event::PeerRefused {
            address: Some(address), reason, by_us: true, older, ..
        } = event
            && *reason != Refusal::Itself
        {
            self.on_unreached(address, &explain_refused(reason, older.as_deref()));
        }
    }

    pub(crate) fn on_reached(&mut self, address: &str) {
        self.unreached.remove(address);
    }

    pub(crate) fn on_unreached(&mut self, address: &str, problem: &str) {
        self.unreached.insert(address.to_owned(), problem.to_owned());
        if self.unreached.len() > UNREACHED_MAX {
            self.unreached.pop_last();
        }
    }

    /// The most specific reason, with its remedy. `rejection` is a recent one by a peer.
    pub(crate) fn reason(&self, rejection: Option<String>) -> Option<String> {
        let refusal = self.refusal.map(|refusal| format!("the registry refuses it: {refusal}"));
        refusal.or(rejection).or_else(|| {
            let facts: Vec<_> = self.discovery.clone().into_iter().chain(self.dial()).collect();
            let remedy = "start the missing members, or correct their addresses";
            (!facts.is_empty()).then(|| format!("{}; {remedy}", facts.join("; ")))
        })
    }

    /// Describes one failed dial, and the same one while it keeps failing.
    pub(crate) fn dial(&self) -> Option<String> {
        let (address, problem) = self.unreached.first_key_value()?;
        Some(format!("cannot connect to {address}: {problem}"))
    }
}

const UNREACHED_MAX: usize = 256;
