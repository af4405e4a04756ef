//! The runs of jobs that a program has taken. They are never offered: each counts as running from
//! its arrival, and has begun once the program has received it.

use ring_core::time::Instant;

use super::{Claim, Handler, Run};
use crate::topic::work::state::{RunId, State, Terms};

/// None of these has effects.
impl<C> State<C> {
    pub(in crate::topic::work) fn hold(&mut self, now: Instant, terms: Terms) -> RunId {
        self.last_id += 1;
        let id = RunId(self.last_id);
        let handler = Handler::Running { since: now, on_cancel: Box::new(drop) };
        let mut run = Box::new(Run::with_handler((id, 0), terms, handler, (now, &self.plan)));
        let due = run.next_due(&self.plan);
        Self::set_timer(&mut self.timers, &mut run, due);
        self.lanes[0].runs += 1;
        self.lanes[0].busy += 1;
        self.runs.insert(id, run);
        id
    }

    pub(in crate::topic::work) fn set_received(&mut self, id: RunId, at: Option<Instant>) {
        if let Some(run) = self.runs.get_mut(&id) {
            run.began_at = at;
        }
    }

    /// Whether the claim of a run is certainly open, and its job not known to be cancelled.
    pub(in crate::topic::work) fn is_held(&self, now: Instant, id: RunId) -> bool {
        self.runs.get(&id).is_some_and(|run| {
            matches!((&run.handler, &run.claim), (Handler::Running { .. }, Claim::Open { .. }))
                && run.until().is_none_or(|until| now < until)
        })
    }
}
