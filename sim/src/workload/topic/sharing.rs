//! Callers that share a claim, a proc's name or a deduplication key, and overlap their calls on one
//! node or on several. `oracle/replies` checks that each caller gets the outcome of its own call.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Claimed, TopicAction};
use ring_core::ids::len_usize;
use ring_core::shard::topic::command::{Dedupe, ProcOp, TopicCommand};

use super::TopicUser;
use super::workers::{claim_request, source, with, without_options};
use crate::workload::pick;
use crate::world::clock::Nanos;

impl TopicUser {
    /// Starts groups of overlapping calls until `until`.
    pub(crate) async fn share(mut self, until: Nanos) {
        while self.sim.now() < until {
            self.roam();
            match (self.rng.below(4), self.is_new) {
                (0, true) => self.share_dedupe_key().await,
                (0 | 1, _) => self.share_proc_name().await,
                _ => self.share_claim().await,
            }
            let rest = self.rng.below(2 * self.scene.burst_every);
            self.sim.time.sleep(Duration::from_nanos(rest)).await;
        }
    }

    async fn share_dedupe_key(&mut self) {
        let topic = pick(&mut self.rng, &self.scene.scratch);
        let dedupe = Dedupe { key: self.number().to_string().into(), window: 1_000_000_000 };
        self.overlap(|mut user| {
            let (topic, dedupe) = (topic.clone(), Some(dedupe.clone()));
            async move {
                let command = TopicCommand::Publish { records: user.records(), dedupe };
                user.call(&topic, TopicAction::Write(command)).await;
            }
        })
        .await;
    }

    /// Creates, changes, destroys and claims from one proc at the same time.
    async fn share_proc_name(&mut self) {
        let (place, name) = (len_usize(self.rng.below(2)), self.rng.below(2));
        let is_queue = self.is_new && self.rng.chance(1, 2);
        self.overlap(|mut user| async move {
            let queue = source(&user.scene.scratch[place], format!("s{place}.{name}"));
            match (is_queue, user.rng.chance(2, 3)) {
                (true, true) => user.operate(&queue, false).await,
                (true, false) => user.consume(queue).await,
                (false, true) => user.change_proc(2 + place, name).await,
                (false, false) => user.use_procs(2 + place, name).await,
            }
        })
        .await;
    }

    /// Claims records of a pipeline stage or of the job queue, and passes the claim to several
    /// callers.
    async fn share_claim(&mut self) {
        let wait = Duration::from_millis(300);
        let action = if self.is_new && self.rng.chance(1, 2) {
            let (source, given) = self.scene.jobs.clone();
            self.publish_plainly(&source.topic, None).await;
            with(claim_request(vec![source], 1, wait), vec![given], 0)
        } else {
            let (source, _) = self.scene.stages[0].clone();
            self.commit_plainly(&source.topic).await;
            without_options(claim_request(vec![source], 1, wait))
        };
        if let Some(claimed) = self.try_claim(action).await {
            self.overlap(|user| user.use_claim(Claimed::clone(&claimed))).await;
        }
    }

    async fn use_claim(mut self, mut claimed: Claimed) {
        let (token, id) = (claimed.token.clone(), claimed.token.id);
        let op: ProcOp<Bytes> = match (self.rng.below(6), self.is_new) {
            (0, true) => return self.extend(&mut claimed).await,
            (1, true) => return self.fail_claim(&token).await,
            (0 | 1, false) => ProcOp::Reclaim(id),
            (2, _) => ProcOp::Return { id, holder: None },
            _ => return drop(self.ack(&claimed).await),
        };
        self.end_claim(&token, op).await;
    }

    /// Runs two or three callers at once, all on this client's node or each on any node.
    async fn overlap<F>(&mut self, work: impl Fn(Self) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (roams, mut callers) = (self.rng.chance(1, 2), Vec::new());
        for _ in 0..2 + self.rng.below(2) {
            let mut user = self.fork();
            if roams {
                user.roam();
            }
            callers.push(madsim::task::spawn(work(user)));
            if self.rng.chance(1, 2) {
                self.pause(1).await;
            }
        }
        for caller in callers {
            caller.await.expect("a client that panics ends the run");
        }
    }
}
