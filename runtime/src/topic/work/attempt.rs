//! Shows the runs of a worker loop on the timeline of a simulation.

use std::sync::Arc;

use ring_core::call::Delivery;

use super::{Cancellation, Driver, Outcome, Report};
use crate::state::observer::text;
use crate::sys::world::timeline::{Band, Bar, Verdict};

/// A run whose handler has begun. Its bar ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Attempt(Arc<Bar>);

impl Attempt {
    /// Returns `None` unless the node's run records a timeline.
    pub(super) fn begin(driver: &Driver, delivery: &Delivery) -> Option<Self> {
        driver.node.inner.shared.calls.observer.as_ref()?;
        let lane = driver.node.inner.shared.lane.as_ref()?;
        let Delivery { claimed, job, .. } = delivery;
        let id = claimed.logs.first()?.id;
        let subject = match driver.is_queue {
            true => format!("job {id} of \"{}\"", text::shown(&claimed.token.topic)),
            false => format!("record {id} for \"{}\"", text::shown(&claimed.token.name)),
        };
        let key = job.as_ref().and_then(|job| job.key.as_ref());
        let data = text::list(claimed.logs.iter().map(|log| text::job(&log.body, key)));
        // The page groups attempts by the text before ", attempt".
        let text = format!("{subject}, attempt {}: {data}", claimed.reclaims.saturating_add(1));
        lane.begin_bar(Band::Attempt, &text).map(|bar| Self(Arc::new(bar)))
    }

    pub(super) fn on_withdrawn(&self) {
        self.0.discard();
    }

    pub(super) fn on_cancelled(&self, cause: &Cancellation) {
        self.0.report(Verdict::Unknown, &format!("cancelled: {cause}"));
    }

    pub(super) fn on_finished(&self, outcome: &Outcome) {
        if self.0.has_outcome() {
            // The run was cancelled. A failure of its handler only repeats the cause.
            if let Outcome::Succeeded(_) = outcome {
                self.0.report(Verdict::Unknown, "the handler still succeeded");
            }
            return;
        }
        let (verdict, text) = match outcome {
            Outcome::Succeeded(_) => (Verdict::Ok, "succeeded".into()),
            Outcome::Failed { error, .. } => (Verdict::Failed, format!("failed: {error}")),
            Outcome::FailedPermanently { error } => {
                (Verdict::Failed, format!("failed permanently: {error}"))
            }
            Outcome::Released => (Verdict::Failed, "released".into()),
            Outcome::Postponed(delay) => (Verdict::Ok, format!("postponed by {delay:?}")),
        };
        self.0.report(verdict, &text);
    }

    pub(super) fn on_report(&self, report: &Report) {
        let (verdict, text) = match report {
            Report::Done | Report::Ignored => return,
            Report::JobCancelled => (Verdict::Failed, "the job was cancelled".into()),
            Report::OutputDiscarded => (Verdict::Ok, "output discarded".into()),
            Report::OutputRejected(error) => (Verdict::Failed, format!("output rejected: {error}")),
            Report::NotAcked(error) => (Verdict::Unknown, format!("not acked: {error}")),
        };
        self.0.report(verdict, &text);
    }
}
