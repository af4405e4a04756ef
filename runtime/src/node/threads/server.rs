//! A member's thread `ring-serve`. While the load is light, it reads a call, syncs the WAL, applies
//! the entry and replies, so that the call wakes one thread instead of four.
//!
//! 1. The standby has the sockets during each job, so a hung disk does not silence the member.
//! 2. The server's turns queue tasks without waking their threads. Any other turn wakes those, so
//!    a task that is left behind a hung job waits at most for core's next tick.
//! 3. Under load the server rests, and the other threads work in parallel.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::net::poller::Poller;
use crate::state::Shared;
use crate::state::desk::Visited;
use crate::state::inbox::Runner;
use crate::sys::panics::panic_text;

/// Runs until the node stops. A panic halts it.
pub(super) fn run(shared: &Shared, poller: &Poller) {
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| serve_until_closed(shared, poller))) {
        shared.shutdown.halt_on_defect(panic_text(&*panic).to_owned());
    }
    poller.set_serving(false);
}

fn serve_until_closed(shared: &Shared, poller: &Poller) {
    let inbox = &shared.inbox;
    inbox.wake_at_close(poller.interrupter());
    poller.set_serving(true);
    while poller.wait_here(None, || inbox.is_closed()) {
        poller.read_here();
        if inbox.queued_load() > LOAD_MAX || !serve(shared, poller) {
            poller.set_serving(false);
            inbox.work_here(Runner::Other);
            wake_desks(shared);
            std::thread::sleep(REST);
            poller.set_serving(true);
        }
    }
}

/// Runs turns and their jobs until none is left. Returns false if the load is too heavy for that.
fn serve(shared: &Shared, poller: &Poller) -> bool {
    for _ in 0..JOBS_MAX {
        shared.inbox.work_here(Runner::Server);
        let (log, store) = (shared.desks.log.desk(), shared.desks.store.desk());
        let [log, store] = [&log, &store].map(|desk| {
            let desk = desk.as_deref()?;
            Some((desk, desk.backlog()?))
        });
        if [log, store].iter().flatten().any(|(_, backlog)| backlog.tasks > LOAD_MAX) {
            return false;
        }
        let next: &dyn Visited = match (log, store) {
            (None, None) => return true,
            // No caller may wait for the store while this thread waits for a sync.
            (Some((log, _)), Some((store, backlog))) if backlog.is_awaited => {
                log.wake();
                store
            }
            (Some((desk, _)), _) | (None, Some((desk, _))) => desk,
        };
        poller.set_serving(false);
        let has_worked = next.visit();
        poller.set_serving(true);
        if !has_worked {
            break;
        }
    }
    shared.inbox.work_here(Runner::Other);
    wake_desks(shared);
    true
}

fn wake_desks(shared: &Shared) {
    let desks = [&shared.desks.log, &shared.desks.store].into_iter().filter_map(|it| it.desk());
    desks.filter(|desk| desk.backlog().is_some()).for_each(|desk| desk.wake());
}

/// The most messages in one read, or tasks of one job, that count as a light load.
const LOAD_MAX: usize = 8;
/// The number of jobs after which the server reads again.
const JOBS_MAX: usize = 4;
/// How long the server leaves the work to the other threads after it has met a heavy load.
const REST: Duration = Duration::from_millis(20);
