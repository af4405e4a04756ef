//! Producers and operators that use the topic features of protocol version 6. They publish jobs. On
//! the topics `q:1` and `q2` they also create, update, seek and destroy procs, and delete these
//! topics.

use std::time::Duration;

use bytes::Bytes;
use madsim::task::JoinHandle;
use ring_core::call::{GivenOptions, Reply, Source, TopicAction};
use ring_core::ids::len_usize;
use ring_core::shard::topic::command::{
    Dedupe, Due, OnMaxReclaims, ProcOp, Publish, TopicCommand, TopicOp, TopicOutcome,
};
use ring_core::shard::topic::headers::Headers;
use ring_core::shard::topic::id::Offset;
use ring_core::shard::topic::options::Backoff;
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};
use ring_core::shard::transaction::command::Op;

use super::TopicUser;
use super::workers::{claim_request, source, with};
use crate::lock;
use crate::workload::pick;
use crate::world::call::Ended;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

impl TopicUser {
    /// Takes part in each burst (a moment at which all clients act on one topic) that begins while
    /// this client is idle, until `until`.
    pub(crate) async fn use_queues(mut self, until: Nanos) {
        while let Some(mut burst) = self.next_burst(until).await {
            let (place, kind) = (len_usize(burst.below(2)), burst.below(3).min(1));
            let (jobs, topic) =
                (self.scene.jobs.0.topic.clone(), self.scene.scratch[place].clone());
            self.roam();
            match self.rng.below(8) {
                0 => self.remove(&jobs).await,
                1 => self.inspect(&self.scene.jobs.0.clone()).await,
                _ => self.publish(&jobs).await,
            }
            for _ in 0..2 {
                self.roam();
                let proc = source(&topic, format!("s{place}.{kind}"));
                match self.rng.below(20) {
                    0..=4 => self.publish(&topic).await,
                    5 | 6 => self.inspect(&proc).await,
                    7 => self.delete(place).await,
                    8 => self.remove(&topic).await,
                    9..=11 => self.operate(&proc, false).await,
                    _ => self.consume(proc).await,
                }
            }
        }
    }

    /// An operation that adds records, which may have headers or a due time.
    pub(super) fn publishing(&mut self, topic: &Bytes) -> Op<Bytes> {
        let op = TopicOp::Publish { ms: None, number: 0, records: self.records() };
        Op::Topic { topic: topic.clone(), op }
    }

    /// Publishes records, alone or in a transaction, and sometimes cancels a scheduled record.
    async fn publish(&mut self, topic: &Bytes) {
        if self.rng.chance(1, 3) {
            // Schedule a record that may become due while the transaction locks the topic's end.
            if self.rng.chance(1, 2) {
                let delay = self.rng.below(1 + 3 * nanos(self.scene.round_trip) / MS);
                self.publish_plainly(topic, Some(Due::After(delay))).await;
            }
            let other = pick(&mut self.rng, &self.scene.scratch);
            let put = self.put(&self.scene.last_partition, "last", &self.number().to_string());
            let ops = vec![self.publishing(topic), self.publishing(&other), put];
            self.transact(ops).await;
        } else {
            let key = self.a_dedupe_key();
            let window = pick(&mut self.rng, &[300, 1_500, 1_500, 20_000]) * 1_000_000;
            let dedupe = self.rng.chance(1, 2).then_some(Dedupe { key, window });
            let command = TopicCommand::Publish { records: self.records(), dedupe };
            self.call(topic, TopicAction::Write(command)).await;
        }
        let schedule = self.sim.oracle(|oracle| oracle.schedule_of(topic));
        if !schedule.is_empty() && self.rng.chance(1, 3) {
            let id = pick(&mut self.rng, &schedule);
            self.pause(8).await;
            self.roam();
            let cancel = [TopicCommand::Cancel(id), TopicCommand::CancelAndFree(id)];
            let cancel = pick(&mut self.rng, &cancel);
            self.call(topic, TopicAction::Write(cancel)).await;
        }
    }

    fn a_dedupe_key(&mut self) -> Bytes {
        pick(&mut self.rng, &["a", "b"]).into()
    }

    /// Sends a random query.
    async fn inspect(&mut self, Source { topic, name, .. }: &Source) {
        let (name, limit) = (name.clone(), pick(&mut self.rng, &[1, 2, 100]));
        let (from, to, reverse) = (self.a_bound(topic), self.a_bound(topic), self.rng.chance(1, 2));
        let query = match self.rng.below(11) {
            0 => TopicQuery::Page { from, to, reverse, limit },
            1 => TopicQuery::Poll { name, count: limit, known: None },
            2 => TopicQuery::Inspect { name },
            3 if reverse => TopicQuery::WorstProcs { limit },
            3 => TopicQuery::InspectAll { after: Bytes::new() },
            4 => TopicQuery::Schedule,
            5 => TopicQuery::Info,
            6 => TopicQuery::Diagnose { name },
            7 => TopicQuery::Describe,
            8 => TopicQuery::DescribeAll,
            9 => TopicQuery::WasCancelled { key: self.a_dedupe_key() },
            _ => TopicQuery::Follow { from: 0, limit, generation: None },
        };
        self.ask(topic, query).await;
    }

    /// Deletes a topic while another client follows it. Usually destroys the topic's procs first.
    async fn delete(&mut self, place: usize) {
        let (topic, mut follower) = (self.scene.scratch[place].clone(), self.fork());
        follower.roam();
        let follows = madsim::task::spawn(follower.follow(topic.clone()));
        if self.rng.chance(3, 4) {
            for kind in 0..2 {
                self.change(&source(&topic, format!("s{place}.{kind}")), ProcOp::Destroy).await;
            }
        }
        let ended = self.call(&topic, TopicAction::Write(TopicCommand::Delete)).await;
        if ended != Ended::Answered(Ok(Reply::Topic(TopicOutcome::Done))) {
            self.publish(&topic).await;
        }
        follows.await.expect("a client that panics ends the run");
    }

    async fn follow(self, topic: Bytes) {
        let query = |from, generation| TopicQuery::Follow { from, limit: 100, generation };
        let Some(TopicAnswer::Records { generation, .. }) = self.ask(&topic, query(0, None)).await
        else {
            return;
        };
        let last = self.sim.oracle(|oracle| oracle.last_record(&topic));
        self.ask(&topic, query(last.map_or(0, |id| id.seq + 1), Some(generation))).await;
    }

    /// Makes a random change to a proc. If `ends_claims` is set, only seeks or destroys the proc.
    pub(super) async fn operate(&mut self, proc: &Source, ends_claims: bool) {
        let after = Offset::After(self.a_position(&proc.topic));
        let offset = pick(&mut self.rng, &[Offset::All, Offset::All, Offset::Live, after]);
        let op = match self.rng.below(if ends_claims { 6 } else { 14 }) {
            0..=3 => ProcOp::Seek(offset),
            4 | 5 => ProcOp::Destroy,
            6 => ProcOp::Create { offset, rules: self.rules(), updates: true },
            7 => {
                let options = GivenOptions { offset: Some(offset), ..self.options(proc) };
                ProcOp::Configure { options: Box::new(options), creates: true }
            }
            8..=11 => {
                let (rules, other) = (self.rules(), self.options(proc));
                let options = GivenOptions {
                    max_reclaims: Some(rules.max_reclaims),
                    on_max_reclaims: self.rng.chance(1, 2).then_some(rules.on_max_reclaims),
                    max_pending: self.rng.chance(1, 3).then_some(2),
                    backoff: other.backoff,
                    ..GivenOptions::default()
                };
                ProcOp::Configure { options: Box::new(options), creates: false }
            }
            _ => {
                self.change(proc, ProcOp::Disable).await;
                self.pause(8).await;
                ProcOp::Resume
            }
        };
        self.change(proc, op).await;
    }

    /// Claims records and processes them. Another client may seek or destroy the proc during either
    /// step.
    pub(super) async fn consume(&mut self, proc: Source) {
        let (mut procs, mut given) = (vec![proc.clone()], vec![self.options(&proc)]);
        if self.rng.chance(1, 5) {
            procs.push(self.scene.jobs.0.clone());
            given.push(self.scene.jobs.1.clone());
        }
        let wait = Duration::from_millis(pick(&mut self.rng, &[0, 100, 400]));
        let mut request = claim_request(procs, pick(&mut self.rng, &[1, 1, 3]), wait);
        request.skips_disabled = self.rng.chance(1, 2);
        let (action, roll) =
            (with(request, given, pick(&mut self.rng, &[0, 1])), self.rng.below(7));
        let mut rival = (roll == 0).then(|| self.interfere(&proc, false));
        if let Some(mut claimed) = self.try_claim(action).await {
            match roll {
                1 | 2 => {
                    rival = Some(self.interfere(&proc, true));
                    self.ack(&claimed).await;
                }
                3 => {
                    rival = Some(self.interfere(&proc, false));
                    self.await_prepare(&proc).await;
                    self.extend(&mut claimed).await;
                    self.ack(&claimed).await;
                }
                _ => self.run(*claimed).await,
            }
        }
        if let Some(rival) = rival {
            rival.await.expect("a client that panics ends the run");
        }
    }

    /// Starts another client that seeks or destroys a proc. If `awaits_ack` is set, that client
    /// first waits for a transaction to prepare an ack on the proc.
    fn interfere(&mut self, proc: &Source, awaits_ack: bool) -> JoinHandle<()> {
        let (mut rival, proc) = (self.fork(), proc.clone());
        madsim::task::spawn(async move {
            rival.roam();
            match awaits_ack {
                true => rival.await_prepare(&proc).await,
                false => rival.pause(1).await,
            }
            rival.operate(&proc, true).await;
        })
    }

    /// Waits until a transaction has prepared a change to the proc, for at most five round trips.
    async fn await_prepare(&self, proc: &Source) {
        for _ in 0..40 {
            if self.sim.oracle(|oracle| oracle.transactions.is_changing(&proc.name)) {
                return;
            }
            self.sim.time.sleep(self.scene.round_trip / 8).await;
        }
    }

    /// Generates options for a proc. With rare exceptions, a proc whose name ends in 1 is shared,
    /// and any other proc is serial.
    fn options(&mut self, proc: &Source) -> GivenOptions {
        let is_shared = proc.name.ends_with(b"1") != self.rng.chance(1, 16);
        let backoff = |min: u64, max: u64| Some(Backoff { min: min * MS, max: max * MS });
        let policies = [
            None,
            Some(OnMaxReclaims::Continue),
            Some(OnMaxReclaims::DeadLetter(self.scene.dead_letters.clone())),
        ];
        // If a claim times out before the node has read its records, the node releases the claim.
        // With a claim timeout shorter than `least`, no request for a claim would succeed.
        let least = 4 * nanos(self.scene.round_trip);
        // Most calls give the same options, and so need not update the proc.
        let mut usual = self.scene.bursts.fork(u64::MAX - u64::from(is_shared));
        let rng = if self.rng.chance(1, 4) { &mut self.rng } else { &mut usual };
        GivenOptions {
            offset: None,
            max_reclaims: Some(pick(rng, &[1, 2, 3])),
            reclaim_timeout: Some(Some(least.max(pick(rng, &[100, 400, 1_200]) * MS))),
            on_max_reclaims: pick(rng, &policies),
            shared: Some(is_shared),
            max_pending: pick(rng, &[None, Some(1), Some(4)]).filter(|_| is_shared),
            backoff: pick(rng, &[None, backoff(0, 0), backoff(100, 300), backoff(400, 2_000)]),
        }
    }

    pub(super) fn records(&mut self) -> Publish<Bytes> {
        let bodies: Vec<Bytes> =
            (0..=self.rng.below(3)).map(|_| self.number().to_string().into()).collect();
        let headers = bodies.iter().map(|body| {
            let all = [("of", &body[..]), ("empty", b"")];
            let headers = Headers::new(all.into_iter().take(len_usize(self.rng.below(3))));
            headers.expect("the headers are valid").encoded().clone()
        });
        let headers = headers.collect();
        let headers = if self.rng.chance(1, 2) { headers } else { Vec::new() };
        let wall_ms = lock(&self.sim.machines[self.home].clock).now(self.sim.now()).wall_ms;
        let soon = self.rng.below(1 + 6 * nanos(self.scene.round_trip) / MS);
        let due = match self.rng.below(12) {
            0..=2 => Some(Due::After(soon)),
            3 | 4 => Some(Due::After(self.rng.below(4_000))),
            5 => Some(Due::At(wall_ms + self.rng.below(2_000) - 1_000)),
            6 => Some(Due::After(3_000_000)),
            _ => None,
        };
        Publish { bodies, headers, due }
    }
}

const MS: u64 = 1_000_000;
