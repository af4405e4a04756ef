//! The sum of the [tallies](super::tally) of all processes that use a member through its directory.
//!
//! The sum outlives a takeover: the clients map it too, and the next host continues it. Prometheus
//! would miss a reset if a counter regained its old value before the next scrape.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use super::meters::Histogram;
use super::tally::{CallTotals, Tally};
use crate::sys::locks::Mutex;

/// A member's view of the sum. It holds nothing about a process that has ended.
pub(crate) struct Ledger {
    sum: Arc<Tally>,
    /// The tally of the host's client.
    host: Option<Arc<Tally>>,
    /// The tallies of the member and of the connected processes. It is locked during a collection.
    attached: Mutex<Vec<Arc<Tally>>>,
}

/// What a host contributes to its member's ledger.
pub(crate) struct Inheritance {
    pub(crate) sum: Arc<Tally>,
    pub(crate) host: Arc<Tally>,
}

/// Keeps a tally in the ledger. Dropping it collects the tally a last time.
pub(crate) struct Attachment {
    ledger: Arc<Ledger>,
    tally: Arc<Tally>,
}

impl Ledger {
    pub(crate) fn new(member: Arc<Tally>, inheritance: Option<Inheritance>) -> io::Result<Self> {
        let (sum, host) = match inheritance {
            Some(Inheritance { sum, host }) => (sum, Some(host)),
            None => (Arc::new(Tally::shared()?), None),
        };
        Ok(Self { sum, host, attached: Mutex::new(vec![member]) })
    }

    pub(crate) fn attach(self: &Arc<Self>, tally: Tally) -> Attachment {
        let tally = Arc::new(tally);
        self.attached.lock().push(Arc::clone(&tally));
        Attachment { ledger: Arc::clone(self), tally }
    }

    /// The files that a successor needs: the sum, and the host's tally, whose last counts only a
    /// successor can collect if the host is killed.
    pub(crate) fn files(&self) -> impl Iterator<Item = Arc<OwnedFd>> + use<> {
        self.sum.file().into_iter().chain(self.host.as_ref().and_then(|host| host.file()))
    }

    /// Collects all tallies. Returns the totals of the calls, and the run times by queue.
    pub(crate) fn collect(&self) -> (CallTotals, Vec<(String, Histogram)>) {
        let attached = self.attached.lock();
        attached.iter().for_each(|tally| self.sum.collect(tally));
        let mut totals = self.sum.calls();
        attached.iter().for_each(|tally| tally.add_gauges_to(&mut totals));
        (totals, self.sum.job_runs())
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        let mut attached = self.ledger.attached.lock();
        self.ledger.sum.collect(&self.tally);
        attached.retain(|tally| !Arc::ptr_eq(tally, &self.tally));
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_has_ended_leaves_only_its_counters() {
        let ledger = Arc::new(Ledger::new(Arc::default(), None).unwrap());
        for ended in 0..100 {
            let own = Tally::shared().unwrap();
            let file = own.file().unwrap().try_clone().unwrap();
            let _attachment = ledger.attach(Tally::map(file).unwrap());
            own.set_open_calls(2, 30);
            let counts = ledger.collect().0.counts;
            assert_eq!((counts.failed, counts.open, counts.open_bytes), (ended, 2, 30));
            own.count_failed(1);
        }
        let counts = ledger.collect().0.counts;
        assert_eq!((counts.failed, counts.open, ledger.attached.lock().len()), (100, 0, 1));
    }
}
