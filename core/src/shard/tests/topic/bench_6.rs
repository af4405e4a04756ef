//! Helpers that run the commands and queries of version 6 on a [`Bench`].

use alloc::format;
use alloc::string::String;

use super::*;

impl Bench {
    pub(super) fn v6() -> Self {
        Self { version: 6, ..Self::new() }
    }

    /// A shard with the records `a`, `b` and `c`, and a proc with the options of [`shared`].
    pub(super) fn with_shared() -> Self {
        let mut bench = Self::v6();
        bench.commit(&["a", "b", "c"]);
        bench.change(configure(&shared())).unwrap();
        bench
    }

    pub(super) fn publish(&mut self, command: TopicCommand<Bytes>) -> Receipt {
        match self.write(command) {
            TopicOutcome::Published(receipt) => receipt,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn step(&mut self, its: ProcStep) -> TopicOutcome {
        match self.one(step("p", its)) {
            Outcome::Topic(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn grant(&mut self, claims: u32, count: u32) -> Grant {
        match self.step(grant(claims, count)) {
            TopicOutcome::Granted(grant) => grant,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn take_ids(&mut self, claims: u32, count: u32) -> Vec<ClaimId> {
        let Grant { first, claims, .. } = self.grant(claims, count);
        (0..claims.into()).map(|n: u64| ClaimId { number: first.number + n, ..first }).collect()
    }

    pub(super) fn end(&mut self, id: ClaimId, ending: Ending) -> Result<(), TopicError> {
        self.transact(vec![end(id, ending)])
    }

    pub(super) fn status(&mut self) -> ProcStatus {
        match self.ask(TopicQuery::Inspect { name: bytes("p") }) {
            TopicAnswer::Status(status) => status,
            other => panic!("{other:?}"),
        }
    }

    /// The open claims of the topic's first proc.
    pub(super) fn open_claims(&mut self) -> Vec<String> {
        self.claims_from(ClaimId { proc: 1 << 63 | 1, number: 1 })
    }

    /// Describes each open claim as `{bodies}/{attempts}`, followed by its dead-letter topic.
    pub(super) fn claims_from(&mut self, mut first: ClaimId) -> Vec<String> {
        let mut all = Vec::new();
        loop {
            let answer = self.ask(TopicQuery::Granted { name: bytes("p"), first, claims: 99 });
            let (claims, next) = answer.into_granted();
            if claims.is_empty() {
                return all;
            }
            for OpenClaim { attempts, dead_letter, page, .. } in claims {
                let text = |bytes: &[u8]| String::from(str::from_utf8(bytes).unwrap());
                let dead = dead_letter.map_or(String::new(), |to| format!(" {}", text(&to)));
                all.push(format!("{}/{attempts}{dead}", text(&bodies(&page.logs).concat())));
            }
            first.number = next;
        }
    }
}

/// The options of a shared proc that allows two attempts of 1 s each.
pub(super) fn shared() -> GivenOptions {
    let (max_reclaims, reclaim_timeout) = (Some(2), Some(Some(SECOND)));
    GivenOptions { shared: Some(true), max_reclaims, reclaim_timeout, ..GivenOptions::default() }
}

pub(super) fn configure(options: &GivenOptions) -> ProcOp<Bytes> {
    ProcOp::Configure { options: Box::new(options.clone()), creates: true }
}

pub(super) fn step(name: &str, step: ProcStep) -> Command<Bytes> {
    Command::Proc { topic: bytes("t"), name: bytes(name), step }
}

pub(super) fn grant(claims: u32, count: u32) -> ProcStep {
    ProcStep::Take { holder: HOLDER, claims, count }
}

pub(super) fn end(id: ClaimId, ending: Ending) -> Op<Bytes> {
    change("p", ProcOp::End { id, ending })
}

pub(super) fn poll(known: Option<Idle>) -> TopicQuery {
    TopicQuery::Poll { name: bytes("p"), count: 1, known }
}

pub(super) fn records(bodies: &[&str], due: Option<Due>) -> Publish<Bytes> {
    Publish { bodies: bodies.iter().copied().map(bytes).collect(), headers: Vec::new(), due }
}

pub(super) fn later(bodies: &[&str], due: Due) -> TopicCommand<Bytes> {
    TopicCommand::Publish { records: records(bodies, Some(due)), dedupe: None }
}

/// A `Publish` command with a deduplication window of 1 s.
pub(super) fn once(key: &str, records: Publish<Bytes>) -> TopicCommand<Bytes> {
    TopicCommand::Publish { records, dedupe: Some(Dedupe { key: bytes(key), window: SECOND }) }
}
