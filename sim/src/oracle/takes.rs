//! Checks what one taker hands out (check TAKE). `oracle/jobs.rs` checks that its claims are
//! exclusive.
//!
//! | when | what must hold |
//! |---|---|
//! | always | each claim reaches one take or is returned, within a second |
//! | | a take has at most its count of jobs, and the most urgent first |
//! | it is the only taker, from format 12 | first deliveries keep the order of their queue |
//! | | only a job that has failed, or that the program has had, counts as delivered before |
//! | also, all calls are prompt | a take is empty only if no job waits |
//! | also, no addition or cancellation | no job overtakes a more urgent one; queues take turns |

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::Delivery;
use ring_core::ordered::{OrdMap, OrdSet};
use ring_core::shard::topic::id::ClaimId;

use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// What is known of the queues of one taker, which no earlier taker has used.
#[derive(Debug, Default)]
pub(crate) struct Takes {
    /// Whether no other taker uses the queues, and returned jobs keep their places.
    pub(crate) is_alone: bool,
    /// Whether jobs were added or takes cancelled since the first take.
    pub(crate) is_disturbed: bool,
    /// Whether a call has failed or was slow.
    is_delayed: bool,
    /// The acknowledged jobs that no take has had, with their queues and priorities.
    waiting: OrdMap<Bytes, (usize, i8)>,
    /// Those of them that were acknowledged before the current take.
    owed: OrdSet<Bytes>,
    received: OrdSet<Bytes>,
    /// The claims that the taker has, each with the time of its arrival.
    claims: OrdMap<(usize, ClaimId), Nanos>,
    /// The position of the latest first delivery of each queue and priority.
    positions: OrdMap<(usize, i8), u64>,
    /// How many jobs the first queue has had since the second last had one, or had none to give.
    leads: OrdMap<(usize, usize), usize>,
    priorities: OrdSet<i8>,
}

type Checked = Result<(), String>;

impl Takes {
    pub(crate) fn on_added(&mut self, queue: usize, body: Bytes, priority: i8) {
        self.priorities.insert(priority);
        if !self.received.contains(&body) {
            self.waiting.insert(body, (queue, priority));
        }
    }

    pub(crate) fn on_take_begun(&mut self) {
        self.owed = self.waiting.keys().cloned().collect();
    }

    /// Records for how long a call has been in flight, which is 0 for a long poll.
    pub(crate) fn on_call_time(&mut self, has_failed: bool, time: Nanos) {
        self.is_delayed |= has_failed || time > nanos(PROMPT);
    }

    pub(crate) fn on_claimed(&mut self, queue: usize, id: ClaimId, now: Nanos) {
        self.claims.insert((queue, id), now);
    }

    /// Records a return, which may be repeated.
    pub(crate) fn on_returned(&mut self, queue: usize, id: ClaimId) {
        self.claims.remove(&(queue, id));
    }

    /// The claims of a queue that have neither reached a take nor been returned.
    pub(crate) fn claims_of(&self, queue: usize) -> Vec<ClaimId> {
        self.claims.keys().filter(|(its, _)| *its == queue).map(|(_, id)| *id).collect()
    }

    pub(crate) fn check_claims(&self, now: Nanos) -> Checked {
        match self.claims.iter().find(|(_, at)| now - **at > nanos(KEPT_MAX)) {
            Some(claim) => Err(format!("at {now} the taker still keeps {claim:?}")),
            None => Ok(()),
        }
    }

    /// Checks the result of a take.
    pub(crate) fn on_taken(&mut self, count: usize, jobs: &[(usize, Box<Delivery>)]) -> Checked {
        let priorities: Vec<i8> = jobs.iter().map(|(_, job)| priority_of(job)).collect();
        if jobs.len() > count || !priorities.is_sorted_by(|first, next| first >= next) {
            return Err(format!("a take of {count} has jobs with the priorities {priorities:?}"));
        }
        let missed = self.owed.iter().find(|body| self.waiting.contains_key(*body));
        if let Some(body) = missed.filter(|_| jobs.is_empty() && self.is_prompt()) {
            return Err(format!("a take is empty although {body:?} waits"));
        }
        jobs.iter().try_for_each(|(queue, job)| self.on_job(*queue, job, count))
    }

    /// Whether the order among queues is checked.
    fn is_exact(&self) -> bool {
        self.is_prompt() && !self.is_disturbed
    }

    fn is_prompt(&self) -> bool {
        self.is_alone && !self.is_delayed
    }

    fn on_job(&mut self, queue: usize, job: &Delivery, count: usize) -> Checked {
        let (log, priority) = (&job.claimed.logs[0], priority_of(job));
        if self.claims.remove(&(queue, job.claimed.token.id)).is_none() {
            return Err(format!("a take has a claim that is unknown, or was returned: {job:?}"));
        }
        let was_received = !self.received.insert(log.body.clone());
        self.waiting.remove(&log.body);
        if !self.is_alone {
            return Ok(());
        }
        if job.was_delivered != (was_received || job.claimed.reclaims > 0) {
            return Err(format!("{job:?} was received before: {was_received}"));
        }
        if job.was_delivered {
            return Ok(());
        }
        if self.positions.insert((queue, priority), log.id.seq) > Some(log.id.seq) {
            return Err(format!("a later job of its queue has overtaken {job:?}"));
        }
        if self.is_exact() { self.check_choice(queue, priority, count) } else { Ok(()) }
    }

    fn check_choice(&mut self, queue: usize, priority: i8, count: usize) -> Checked {
        if let Some(urgent) = self.waiting.iter().find(|(_, (_, its))| *its > priority) {
            return Err(format!("a job of priority {priority} has overtaken {urgent:?}"));
        }
        let rivals = self.waiting.values().filter(|it| it.1 == priority && it.0 != queue);
        let rivals: OrdSet<usize> = rivals.map(|(rival, _)| *rival).collect();
        self.leads.retain(|(first, second), _| {
            *second != queue && (*first != queue || rivals.contains(second))
        });
        // A round that begins at one priority can end at the next, without the queues that have
        // only the latter.
        let lead_max = if self.priorities.len() == 1 { 1 } else { count + 1 };
        for rival in rivals {
            let lead = self.leads.entry((queue, rival)).or_default();
            *lead += 1;
            if *lead > lead_max {
                return Err(format!("queue {queue} has had {lead} turns before queue {rival}"));
            }
        }
        Ok(())
    }
}

fn priority_of(job: &Delivery) -> i8 {
    job.job.as_ref().map_or(0, |details| details.priority)
}

/// A taker waits for a response that takes this long.
const PROMPT: Duration = Duration::from_millis(240);
/// The longest time between the arrival of a claim and the end of its take, or its return.
const KEPT_MAX: Duration = Duration::from_secs(1);
