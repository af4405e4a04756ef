//! The workload of procs, claims and subscriptions. A *subscription* is a proc that lasts only as
//! long as its node.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, ClaimRequest, Claimed, Source, TopicAction};
use ring_core::ids::len_usize;
use ring_core::shard::topic::command::{OnMaxReclaims, ProcOp, ProcRules, TopicOp};
use ring_core::shard::topic::id::{ClaimToken, Offset};
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};
use ring_core::shard::transaction::command::Op;

use super::workers::without_options;
use super::{TopicUser, append};
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::workload::pick;
use crate::world::call::Ended;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

impl TopicUser {
    /// Processes the records of the pipeline (a chain of procs, called *stages*) until `until`.
    /// Some records always fail in the first stage.
    pub(crate) async fn process(mut self, until: Nanos) {
        while self.sim.now() < until {
            self.roam();
            let stages = pick(&mut self.rng, &[0..1, 1..2, 0..2]);
            let procs =
                self.scene.stages[stages].iter().map(|(source, _)| source.clone()).collect();
            if let Some(claimed) = self.claim(procs, Duration::from_millis(2_500)).await {
                let is_first = claimed.token.name == self.scene.stages[0].0.name;
                if is_first && claimed.logs.iter().any(|log| log.id.seq % 24 == 5) {
                    self.end_claim(&claimed.token, ProcOp::Reclaim(claimed.token.id)).await;
                    continue;
                }
                self.handle(&claimed).await;
            }
            let rest = self.rng.below(self.scene.burst_every.min(2_000_000_000));
            self.sim.time.sleep(Duration::from_nanos(rest)).await;
        }
    }

    /// Takes all records through all stages and reads everything. Runs alone and without faults.
    pub(crate) async fn drain(mut self) {
        if self.is_new {
            self.close_schedule().await;
        }
        for (source, _) in self.scene.stages.clone() {
            let (procs, wait) = (vec![source.clone()], Duration::from_millis(500));
            let request = ClaimRequest { procs, count: 1_000, wait, skips_disabled: false };
            let query = TopicQuery::Proc { name: source.name, waits: false };
            self.roam_members();
            let is_done = |answer| matches!(answer, TopicAnswer::Proc(info) if info.lag == 0);
            while !self.ask(&source.topic, query.clone()).await.is_some_and(is_done) {
                let ended = self.call(&Bytes::new(), without_options(request.clone())).await;
                match claim_in(ended) {
                    Some(claimed) => drop(self.ack(&claimed).await),
                    None => self.sim.time.sleep(Duration::from_millis(10)).await,
                }
            }
        }
        for topic in self.sim.oracle(|oracle| oracle.topic_names()) {
            self.read_all(&topic).await;
        }
    }

    /// Sleeps for longer than a subscription's lease, and checks that a subscription lasts exactly
    /// as long as its node.
    pub(crate) async fn outlast_leases(mut self) {
        self.roam();
        let own = self.new_subscription(&self.scene.topics[4].clone()).await;
        self.sim.time.sleep(Duration::from_secs(65)).await;
        let left = lock(&self.scene.subscriptions).clone();
        for (source, machine, starts) in left {
            let inbox = &self.sim.machines[machine].inbox;
            let has_died = !inbox.is_up() || inbox.starts() > starts;
            while has_died && self.sim.oracle(|oracle| oracle.has_proc(&source)) {
                self.sim.time.sleep(Duration::from_secs(1)).await;
            }
        }
        if !self.sim.oracle(|oracle| oracle.has_proc(&own)) {
            self.fail("TOPIC", format!("a live node has lost its subscription {own:?}"));
        }
    }

    pub(super) async fn subscribe(&mut self, topic: &Bytes) {
        let (home, starts) = (self.home, self.sim.machines[self.home].inbox.starts());
        let source = self.new_subscription(topic).await;
        if let Some(claimed) = self.claim(vec![source.clone()], Duration::from_millis(200)).await {
            self.handle(&claimed).await;
        }
        // `TopicAction::Close` makes other callers' claims fail, which is not allowed in a healthy
        // cluster.
        let is_quiet = self.sim.oracle(|oracle| oracle.is_quiet());
        match self.rng.below(6) {
            0 if !is_quiet => drop(self.call(&Bytes::new(), TopicAction::Close).await),
            1 | 2 => self.change(&source, ProcOp::Destroy).await,
            _ => lock(&self.scene.subscriptions).push((source, home, starts)),
        }
    }

    pub(super) async fn change_proc(&mut self, place: usize, name: u64) {
        let source = self.a_proc(place, name);
        let (offset, rules) = source.create.clone().expect("the source has creation options");
        let op = match self.rng.below(9) {
            0..=2 => ProcOp::Create { offset, rules, updates: self.rng.chance(1, 2) },
            3 | 4 => ProcOp::Destroy,
            5 => ProcOp::Disable,
            6 | 7 => ProcOp::Resume,
            _ => {
                // Ack the client's most recent claim, whose proc may have been destroyed and
                // recreated since.
                let Some(token) = self.token.clone() else { return };
                self.end_claim(&token, ProcOp::Ack(token.id)).await;
                return;
            }
        };
        self.change(&source, op).await;
        self.roam();
        let Source { topic, name, .. } = source;
        match self.rng.below(12) {
            0..6 => self.ask(&name, TopicQuery::Find).await,
            roll => self.ask(&topic, TopicQuery::Proc { name, waits: roll == 6 }).await,
        };
    }

    pub(super) async fn use_procs(&mut self, place: usize, name: u64) {
        let mut procs = vec![self.a_proc(place, name)];
        if self.rng.chance(1, 3) {
            let place = 2 + len_usize(self.rng.below(3));
            procs.push(self.a_proc(place, 1 - name));
        }
        if self.rng.chance(1, 6) {
            procs[0].create = None;
        }
        let wait = Duration::from_millis(pick(&mut self.rng, &[0, 100, 400]));
        if let Some(claimed) = self.claim(procs, wait).await {
            self.handle(&claimed).await;
        }
    }

    async fn claim(&mut self, procs: Vec<Source>, wait: Duration) -> Option<Box<Claimed>> {
        let (count, skips_disabled) = (pick(&mut self.rng, &[1, 3, 5, 8]), self.rng.chance(1, 2));
        let request = ClaimRequest { procs, count, wait, skips_disabled };
        self.try_claim(without_options(request)).await
    }

    /// Asks for a claim, and now and then cancels the call.
    pub(super) async fn try_claim(&mut self, action: TopicAction) -> Option<Box<Claimed>> {
        let call = self.begin(&Bytes::new(), Action::Topic(action));
        if self.rng.chance(1, 8) {
            self.pause(3).await;
            if let Some(request) = call.1.request() {
                self.call(&Bytes::new(), TopicAction::Cancel(request)).await;
            }
        }
        claim_in(self.end(call).await)
    }

    /// Handles a claim. In a mixed plan, may then try to end one of the run's first claims a second
    /// time.
    pub(super) async fn handle(&mut self, claimed: &Claimed) {
        self.end_somehow(claimed).await;
        if !self.scene.is_mixed {
            return;
        }
        let old = {
            let mut old = lock(&self.scene.old_claims);
            if old.len() < OLD_CLAIMS {
                return old.push(claimed.clone());
            }
            pick(&mut self.rng, &old)
        };
        let (token, id) = (&old.token, old.token.id);
        match self.rng.below(10) {
            0 | 1 => self.ack(&old).await,
            2 => self.end_claim(token, ProcOp::Reclaim(id)).await,
            3 => self.end_claim(token, ProcOp::Return { id, holder: None }).await,
            _ => return,
        };
        self.sim.tracker(|tracker| tracker.reach(CoveragePoint::OldClaim));
    }

    /// Drops, fails, releases or acks a claim. An unanswered ack is repeated.
    async fn end_somehow(&mut self, claimed: &Claimed) {
        let (token, id) = (&claimed.token, claimed.token.id);
        self.token = Some(token.clone());
        match (self.rng.below(20), claimed.until) {
            (0, _) => return,
            (1 | 2, _) => return drop(self.end_claim(token, ProcOp::Reclaim(id)).await),
            (3, _) => {
                return drop(self.end_claim(token, ProcOp::Return { id, holder: None }).await);
            }
            // The ack races with the timeout.
            (4..=6, Some(until)) => {
                let until = lock(&self.sim.machines[self.home].clock).true_time(until);
                let left = until.saturating_sub(self.sim.now());
                let time = (left + self.rng.below(left / 30 + 1))
                    .saturating_sub(nanos(self.scene.round_trip));
                self.sim.time.sleep(Duration::from_nanos(time)).await;
                self.pause(2).await;
            }
            _ => {}
        }
        for _ in 0..3 {
            let is_answered = matches!(self.ack(claimed).await, Ended::Answered(Ok(_)));
            self.roam();
            if is_answered && self.rng.chance(9, 10) {
                break;
            }
        }
        if self.rng.chance(1, 4) {
            self.ask(&token.topic, TopicQuery::Proc { name: token.name.clone(), waits: false })
                .await;
        }
    }

    /// Acks a claim. For a pipeline stage, the same transaction commits one output per record, and
    /// sometimes sets a key. For any other proc, a client of protocol version 6 usually acks in a
    /// transaction that also publishes records.
    pub(super) async fn ack(&mut self, Claimed { token, logs, .. }: &Claimed) -> Ended {
        let ClaimToken { topic, name, id } = token.clone();
        let ack =
            Op::Topic { topic, op: TopicOp::Proc { name: name.clone(), op: ProcOp::Ack(id) } };
        let Some((_, to)) = self.scene.stages.iter().find(|(source, _)| source.name == name) else {
            if !self.is_new || self.rng.chance(1, 4) {
                return self.end_claim(token, ProcOp::Ack(id)).await;
            }
            let to = pick(&mut self.rng, &self.scene.scratch);
            let put = self.put(&self.scene.last_partition, "last", &self.number().to_string());
            let ops = vec![ack, self.publishing(&to), put];
            return self.transact(ops).await;
        };
        let outputs = logs.iter().map(|log| format!("{}>{}", log.id.seq, self.number()).into());
        let mut ops = vec![ack, append(to, outputs.collect())];
        if self.rng.chance(1, 3) {
            // The reference model fails a run in which a key gets the same value twice.
            let partition = pick(&mut self.rng, &self.scene.partitions);
            let key = String::from_utf8_lossy(&name);
            ops.push(self.put(&partition, &key, &logs[0].id.to_string()));
        }
        self.transact(ops).await
    }

    pub(super) async fn end_claim(&self, token: &ClaimToken, op: ProcOp<Bytes>) -> Ended {
        self.call(&token.topic, TopicAction::Proc { name: token.name.clone(), op }).await
    }

    pub(super) async fn change(&self, source: &Source, op: ProcOp<Bytes>) {
        self.call(&source.topic, TopicAction::Proc { name: source.name.clone(), op }).await;
    }

    async fn new_subscription(&mut self, topic: &Bytes) -> Source {
        let source = Source {
            topic: topic.clone(),
            name: format!("~{}", self.number()).into(),
            create: None,
        };
        let (offset, rules) = (pick(&mut self.rng, &[Offset::All, Offset::Live]), self.rules());
        self.change(&source, ProcOp::Create { offset, rules, updates: false }).await;
        source
    }

    /// Returns one of the two procs of a topic. Occasionally returns the same proc name with a
    /// different topic.
    fn a_proc(&mut self, place: usize, name: u64) -> Source {
        let topic = match self.rng.chance(1, 8) {
            true => pick(&mut self.rng, &self.scene.topics[2..]),
            false => self.scene.topics[place].clone(),
        };
        let after = Offset::After(self.a_position(&topic));
        let offset = pick(&mut self.rng, &[Offset::All, Offset::Live, after, after]);
        Source {
            topic,
            name: format!("p{place}.{name}").into(),
            create: Some((offset, self.rules())),
        }
    }

    pub(super) fn rules(&mut self) -> ProcRules<Bytes> {
        let dead_letter = OnMaxReclaims::DeadLetter(self.scene.dead_letters.clone());
        let timeout = pick(&mut self.rng, &[Some(100), Some(400), Some(1_200), None]);
        ProcRules {
            max_reclaims: pick(&mut self.rng, &[1, 1, 2]),
            reclaim_timeout: timeout.map(|ms: u64| ms * 1_000_000),
            on_max_reclaims: pick(
                &mut self.rng,
                &[OnMaxReclaims::Disable, OnMaxReclaims::Continue, dead_letter],
            ),
        }
    }
}

pub(super) fn claim_in(ended: Ended) -> Option<Box<Claimed>> {
    let Ended::Answered(Ok(reply)) = ended else { return None };
    reply.claimed().cloned().map(Box::new)
}

/// How many of the first claims are used again.
const OLD_CLAIMS: usize = 8;
