//! Random trials of the queues of one shard. A trial feeds entries to two replicas without a
//! network, so that a seed takes milliseconds. It mixes jobs with transactions, seeks, retention,
//! restores, restarts, snapshots, two procs, old clients, new limits, and leaders with their own
//! clocks and zone rules. The oracle keeps a plain list of jobs, and recomputes everything from it.
//! It also checks the queues of simulated clusters.
//!
//! | check | what holds |
//! |---|---|
//! | `LIMIT`, `ORDER`, `PRIORITY`, `FAIR`, `RATE`, `PAUSE` | that guarantee, at every grant |
//! | `OUTCOME` | a command has the outcome that the oracle expects |
//! | `VIEW` | `get`, the lists and the counts agree with the oracle |
//! | `RECOUNT` | the summaries, lines and timers agree with the rows |
//! | `TIMER` | a delay, a retry or an expiry is neither early nor late |
//! | `WAKE` | if a job can start, no poll waits and no `Take` is short |
//! | `RETAIN` | the log keeps the jobs that hold it |
//! | `BOUND` | a queue's space is bounded by its unfinished and kept jobs |
//! | `ONCE` | no job returns after its completion or removal, except by a seek or a restore |
//! | `FAMILY` | a parent's counts equal a recount, and its children stay ended while it is active |
//! | `RESULT` | a result comes from the completing claim, and progress from the open one |
//! | `CANCEL` | exactly the cancelled jobs are marked, and no command passes a prepared ack |
//! | `REF` | a ref names one job, and a repeated addition changes nothing |
//! | `WAIT` | a wait is parked exactly while its job is unfinished |
//! | `ROWS` | an entry touches a bounded number of rows, and deletes no timer before its time |
//! | `AGREE` | replicas agree, however they batch entries |
//! | `CRON` | an occurrence adds at most one job, and a healthy shard misses none |
//! | `LIVE` | in the end every job finishes, no row or record is left, and no entry is needed |
//!
//! | file | what it is |
//! |---|---|
//! | `store`, `replica`, `shard` | a store that counts; a replica; two replicas with their clocks |
//! | `oracle`, `queue` | the expected effects of commands; the model of one queue |
//! | `attempts`, `family` | the model of reports and failures; of refs, children and cancellation |
//! | `format`, `inspection` | the commands of format 8; the checks of its queries |
//! | `grants`, `views`, `schedules` | the checks of grants, of queries, and of schedules |
//! | `places` | the model of the places that returned, due and postponed jobs keep |
//! | `rates`, `space` | the checks of rates, and of a queue's space |
//! | `workload` | the steps that a seed chooses, and the end of a trial |
//! | `cluster` | feeds a cluster's committed entries to the oracle |

/// Fails the trial unless a condition holds.
macro_rules! ensure {
    ($holds:expr, $($message:tt)+) => {
        if !$holds {
            return Err(format!($($message)+));
        }
    };
}

mod attempts;
pub(crate) mod cluster;
mod family;
mod format;
mod grants;
mod inspection;
mod oracle;
mod places;
mod queue;
mod rates;
mod replica;
mod schedules;
mod shard;
mod space;
mod store;
mod views;
mod workload;

pub(crate) use replica::Setup;
pub use replica::{GrantedClaim, Replica};
pub use schedules::CALENDARS;
pub use shard::{Shard, TOPIC};
pub use store::job_rows;

use bytes::Bytes;
use ring_core::caps::Caps;
use ring_core::rng::Rng;
use ring_core::shard::command::{Command, Outcome};
use ring_core::shard::topic::command::{Ending, ProcOp, ProcStep, TopicOp, TopicOutcome};
use ring_core::shard::topic::id::{ClaimId, LogId};
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::transaction::command::{Op, TransactionCommand};

use self::oracle::Oracle;
use self::replica::QUERY_FAILED;
use crate::coverage::{CoveragePoint, Reached};
use crate::panics;

/// The result of a check. An error begins with the check's name.
pub type Checked<T = ()> = Result<T, String>;

/// The procs of the two queues of a trial's topic.
pub const PROCS: [&str; 2] = ["queue:t", SECOND_PROC];
/// The proc of a topic's second queue. The first has the default name.
pub(crate) const SECOND_PROC: &str = "second";

/// A shard whose every entry is checked.
pub struct Trial {
    /// The replicas and the clocks.
    pub shard: Shard,
    oracle: Oracle,
    rng: Rng,
}

/// Runs the trial of a seed. Returns the coverage points that it has reached.
///
/// # Errors
/// The check that failed.
pub fn trial(seed: u64) -> Checked<Reached> {
    panics::catch(|| workload::run(seed)).unwrap_or_else(|panic| {
        let checks = [
            ("job/check.rs", "RECOUNT"),
            ("job/lines.rs", "RECOUNT"),
            ("job/sorted.rs", "RECOUNT"),
            (QUERY_FAILED, "VIEW"),
        ];
        let check = checks.iter().find(|(text, _)| panic.contains(text));
        Err(format!("{}: {panic}", check.map_or("crash", |(_, check)| check)))
    })
}

#[expect(clippy::missing_errors_doc, reason = "each method fails with the check that has failed")]
impl Trial {
    /// Starts an empty shard.
    #[must_use]
    pub fn new(seed: u64, caps: &Caps) -> Self {
        Self { shard: Shard::new(caps), oracle: Oracle::new(TOPIC), rng: Rng::new(seed) }
    }

    /// Applies an entry without commands.
    pub fn tick(&mut self) -> Checked {
        self.apply(None).map(drop)
    }

    /// Applies entries until the shard has no overdue work.
    pub fn settle(&mut self) -> Checked {
        self.tick()?;
        for _ in 0..100_000 {
            if !self.shard.is_due() {
                return Ok(());
            }
            self.tick()?;
        }
        Err("LIVE: the shard's background work ends".into())
    }

    /// Applies an entry with one command. Returns `None` if the command waits for a lock.
    pub fn run(&mut self, command: &Command<Bytes>) -> Checked<Option<Outcome>> {
        self.apply(Some(command))
    }

    /// Applies a command to a queue. Returns `None` if it meets a lock.
    pub fn job(&mut self, proc: &str, command: JobCommand<Bytes>) -> Checked<Option<TopicOutcome>> {
        let outcome = self.run(&Command::Job { topic: TOPIC, name: bytes(proc), command })?;
        Ok(if let Some(Outcome::Topic(outcome)) = outcome { Some(outcome) } else { None })
    }

    /// Claims jobs. Returns each claim with its first job.
    pub fn take(&mut self, proc: &str, claims: u32, count: u32) -> Checked<Vec<(ClaimId, LogId)>> {
        let step = ProcStep::Take { holder: self.rng.below(2), claims, count };
        let outcome = self.run(&Command::Proc { topic: TOPIC, name: bytes(proc), step })?;
        let Some(Outcome::Topic(TopicOutcome::Granted(grant))) = outcome else {
            return Ok(Vec::new());
        };
        let claims = self.shard.leader.granted(proc, grant).into_iter();
        Ok(claims.map(|it| (it.id, it.claim.page.logs[0].id)).collect())
    }

    /// Ends a claim, as a worker of 0.3.0 does.
    pub fn end(&mut self, proc: &str, id: ClaimId, ending: Ending) -> Checked<Option<Outcome>> {
        self.change(proc, ProcOp::End { id, ending })
    }

    /// Changes a proc in a transaction of this shard alone.
    pub fn change(&mut self, proc: &str, op: ProcOp<Bytes>) -> Checked<Option<Outcome>> {
        let ops = vec![on_proc(proc, op)];
        self.run(&Command::Transaction(TransactionCommand::Transact { ops }))
    }

    /// Replaces the cluster by one that is restored from a backup of it.
    pub fn restore(&mut self, reshards: bool) -> Checked {
        self.shard.restore(reshards)?;
        self.oracle.on_restore();
        self.oracle.check_views(&mut self.shard.leader, &mut self.rng)?;
        self.tick()
    }

    fn apply(&mut self, command: Option<&Command<Bytes>>) -> Checked<Option<Outcome>> {
        let Self { shard, oracle, rng } = self;
        let timeouts = oracle.pass_time(shard.now, shard.wall_ms, shard.version);
        // Background work precedes the command. A copy that applies only that work shows which of
        // the due jobs it has reached.
        if shard.is_due() || shard.may_resume() {
            oracle.observe(&mut shard.preview())?;
        }
        oracle.check_timers()?;
        let outcome = shard.apply(command)?;
        let jobs = match command.zip(outcome.as_ref()) {
            Some((command, outcome)) => oracle.on_command(command, outcome, &mut shard.leader)?,
            None => 0,
        };
        views::end_entry([&mut *oracle], &mut shard.leader)?;
        oracle.reached.add_if(CoveragePoint::WaitWoken, !shard.leader.ended_waits.is_empty());
        oracle.check_waits(&mut shard.leader)?;
        shard.check_rows(jobs + timeouts)?;
        // These take most of the time, and a difference lasts until they find it.
        if rng.chance(1, 4) {
            oracle.check_views(&mut shard.leader, rng)?;
            shard.leader.recount();
        }
        Ok(outcome)
    }
}

/// An operation on one of the topic's procs.
#[must_use]
pub fn on_proc(proc: &str, op: ProcOp<Bytes>) -> Op<Bytes> {
    Op::Topic { topic: TOPIC, op: TopicOp::Proc { name: bytes(proc), op } }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

const SECOND: u64 = 1_000_000_000;
