//! The messages of version 9.

use super::*;
use crate::extensions::Extensions;
use crate::raft::message::SnapshotProbe;
use crate::shard::command::WatchLimit;
use crate::shard::topic::job::query::{JobQuery, JobState};
use crate::shard::topic::query::TopicQuery;
use crate::shard::{HashProgress, RowHashes};
use crate::wire::comparison::{ComparisonMessage, ComparisonStep};
use crate::wire::finalize::{FinalizeRequest, FinalizeResponse, Obstacle};
use crate::wire::health::{Defect, HealthReport, Sickness};

pub(super) fn all() -> Vec<Golden> {
    [new_variants(), new_meanings()].concat()
}

fn new_variants() -> Vec<Golden> {
    let request = |commits| Message::Finalize(FinalizeRequest::new(300, 9, commits));
    let response = |obstacle| {
        let extensions = Extensions::default();
        Message::FinalizeResponse(FinalizeResponse { call: 300, obstacle, extensions })
    };
    let query = JobQuery::newest(JobState::Dead, Some(b(b"k")), version_7::cursor(), 9);
    let query = TopicQuery::Job { name: b(b"p"), query };
    let newest = ask(Query::Topic { topic: b(b"t"), query: query.into() });
    let sickness = Some(Sickness::Starved);
    let report = HealthReport { sickness, is_strained: true, wait_ms: 300, ..Default::default() };
    let sick = |kind| Message::Health(HealthReport { sickness: Some(kind), ..Default::default() });
    let probe = SnapshotProbe { id: SnapshotId(6), attempt: 1, sent: 5 };
    let (index, last_term, none) = (LogIndex(9), Term(2), Extensions::default);
    let defects = Defect::ALL.iter().map(|&defect| (GroupId(3), defect)).collect();
    let comparison = |step| {
        let (group, extensions) = (GroupId(3), none());
        Message::Comparison(
            ComparisonMessage { group, index, hash_version: 1, step, extensions }.into(),
        )
    };
    let progress = |progress| comparison(ComparisonStep::Progress(progress));
    vec![
        (
            "snapshot probe",
            raft(Body::SnapshotProbe { probe, index, last_term, extensions: none() }),
            "04030a0bc8010e060105090200",
        ),
        (
            "probe response",
            raft(Body::ProbeResponse { probe, received: 4, staged: 3, extensions: none() }),
            "04030a0bc8010f060105040300",
        ),
        (
            "need snapshot",
            raft(Body::NeedSnapshot { index, last_term, extensions: none() }),
            "04030a0bc80110090200",
        ),
        (
            "health",
            Message::Health(HealthReport { defects, ..report }),
            "30010501ac020303000301030200",
        ),
        ("WAL stalled", sick(Sickness::WalStalled), "30010000000000"),
        ("store stalled", sick(Sickness::StoreStalled), "30010100000000"),
        ("directory lost", sick(Sickness::DirectoryLost), "30010200000000"),
        ("WAL slow", sick(Sickness::WalSlow), "30010300000000"),
        ("store slow", sick(Sickness::StoreSlow), "30010400000000"),
        ("hash request", comparison(ComparisonStep::Request), "310309010000"),
        ("hash steps", progress(HashProgress::Steps(7)), "3103090101000700"),
        (
            "hashes",
            progress(HashProgress::Done(RowHashes::default())),
            "31030901010100000000000000000000000000000000000000",
        ),
        ("no hashes", progress(HashProgress::Unavailable), "31030901010200"),
        (
            "diverged",
            comparison(ComparisonStep::End { is_diverged: Some(true) }),
            "3103090102010100",
        ),
        ("newest jobs", newest, "0dc80103080174160170120401016b0708090001"),
        ("finalize, check", request(false), "2eac020900"),
        ("finalize, commit", request(true), "2eac020901010101"),
        ("no obstacle", response(None), "2fac020000"),
        ("older", response(Some(Obstacle::Older(MemberId(2)))), "2fac0201000200"),
        ("unreachable", response(Some(Obstacle::Unreachable(MemberId(2)))), "2fac0201010200"),
        ("changing", response(Some(Obstacle::Changing)), "2fac02010200"),
    ]
}

/// Values of earlier messages that have gained a meaning.
fn new_meanings() -> Vec<Golden> {
    let (partition, from, after) = (b(b"p"), b(b"a"), Some(Revision(300)));
    let catch_up =
        Watch { partition, from, to: None, after, limit: WatchLimit::CatchUp, wait: false };
    let full = Box::new(DiskFull { member: "m".into(), disk: DiskSpace::new(5, 300) });
    let (group, session, seqs) = (GroupId(3), SessionId(4), Vec::new());
    vec![
        (
            "catch-up",
            ask(Query::Watch(Box::new(catch_up))),
            "0dc8010305017001610001ac0280808081080001",
        ),
        ("no commands", Message::DiskFull { group, session, seqs, full }, "2c030400016d05ac02"),
    ]
}
