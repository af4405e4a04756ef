//! The folder `0.7.0` has responses of members of that release, with shortened paths.

mod old_parser;

use ring_core::node::{Defect, RepairObstacle};

use super::*;
use crate::options::{Data, Options};
use crate::state::store_control::Progress;

const SOUND: &str = include_str!("0.7.0/sound.json");
const SENDING: &str = include_str!("0.7.0/sending.json");
const REPLACED: &str = include_str!("0.7.0/replaced.json");
const DAMAGED: &str = include_str!("0.7.0/damaged.json");
const SICK: &str = include_str!("0.7.0/sick.json");
const REPORTS: [&str; 5] = [SOUND, SENDING, REPLACED, DAMAGED, SICK];

fn read(json: &str) -> MemberReport {
    parse(MemberId(1), json.as_bytes()).unwrap()
}

fn write(report: &impl Serialize) -> String {
    serde_json::to_string(report).unwrap()
}

#[track_caller]
fn assert_old_parser_agrees(json: &str, report: &MemberReport) {
    let disk = report.disk;
    let progress = Progress {
        done_bytes: disk.compaction_done_bytes,
        total_bytes: disk.compaction_total_bytes,
        lacks_space: disk.compaction_lacks_space,
    };
    assert_eq!(old_parser::disk(json), Some((disk.start, disk.usage(), disk.compacting, progress)));
    assert_eq!(old_parser::activity(json), Some(report.activity()));
    assert_eq!(old_parser::loads(json), report.shards);
    assert_eq!(old_parser::is_sound(json), report.is_sound());
}

#[test]
fn reports_of_0_7_0_are_read_as_that_release_reads_them() {
    for json in REPORTS {
        assert_old_parser_agrees(json, &read(json));
    }
    assert_eq!(REPORTS.map(|json| read(json).is_sound()), [true, true, true, false, false]);

    let defects = &read(DAMAGED).integrity.defects[0];
    assert_eq!(defects.defect, Code::Known(Defect::Unreadable));
    assert_eq!(defects.obstacle, Some(Code::Known(RepairObstacle::NoMajority)));
    assert_eq!(read(REPLACED).replacement.unwrap().old_files, Code::Known(OldFiles::Deleted));
}

/// The only difference is that 0.7.0 has spaces in some lists of numbers, and skips them.
#[test]
fn reports_are_written_as_0_7_0_writes_them() {
    fn assert_unchanged<T: Serialize + DeserializeOwned>(json: &str) {
        let report: T = parse(MemberId(1), json.as_bytes()).unwrap();
        let expected = (0..10).fold(json.trim_end().to_owned(), |json, digit| {
            json.replace(&format!(", {digit}"), &format!(",{digit}"))
        });
        assert_eq!(write(&report), expected);
    }
    REPORTS.into_iter().for_each(assert_unchanged::<MemberReport>);
    assert_unchanged::<DiskReport>(include_str!("0.7.0/compact.json"));
    assert_unchanged::<VerifyReport>(include_str!("0.7.0/verify.json"));
}

#[test]
fn release_0_7_0_reads_every_value_and_every_fault() {
    let mut reports: Vec<MemberReport> = REPORTS.map(read).into();
    let mut add = |change: &dyn Fn(&mut MemberReport)| {
        let mut report = read(SOUND);
        change(&mut report);
        reports.push(report);
    };
    for &sickness in Sickness::ALL {
        add(&|it| it.activity.sickness = Some(Code::Known(sickness)));
    }
    for level in LEVELS {
        add(&|it| it.disk.space = Some((DiskSpace::new(6, 7), level).into()));
    }
    add(&|it| it.disk.space = None);
    add(&|it| it.shards = Some(vec![ShardLoad::default()]));
    add(&|it| it.shards = Some(Vec::new()));
    add(&|it| it.integrity.findings = read(DAMAGED).integrity.findings);
    add(&|it| it.integrity.defects = read(DAMAGED).integrity.defects);
    add(&|it| it.name = String::from("\"start\":7,\"findings\":[\"\n"));

    for report in reports {
        let json = write(&report);
        assert_old_parser_agrees(&json, &report);
        assert_eq!(read(&json), report);
    }
}

#[test]
fn an_activity_keeps_each_value_in_a_report() {
    let histogram = |millis: u64| {
        let mut histogram = Histogram::default();
        histogram.record(Duration::from_millis(millis));
        histogram
    };
    let mut transfer = Transfer::new(GroupId(9), MemberId(1 << 60));
    transfer.phase = TransferPhase::Entries;
    transfer.snapshot_bytes = 10;
    transfer.behind_bytes = 11;
    transfer.receive_rate = 12;
    transfer.write_rate = 13;
    transfer.restarts = 14;
    let activity = Activity {
        sync: histogram(1),
        commit: histogram(20),
        read_calls: histogram(300),
        write_calls: histogram(40_000),
        reads_served: 5,
        writes_served: 6,
        leader_changes: 7,
        under_replicated: 8,
        sickness: Some(Sickness::StoreSlow),
        transfers: vec![transfer],
    };
    let json = write(&MemberReport { activity: (&activity).into(), ..read(SOUND) });
    assert_eq!(old_parser::activity(&json).as_ref(), Some(&activity));
    assert_eq!(read(&json).activity(), activity);
}

#[test]
fn keys_and_codes_of_a_later_release_are_accepted() {
    assert_eq!(read(&SOUND.replace("\"routes\"", "\"later\":[{}],\"routes\"")), read(SOUND));

    let sick = read(&SICK.replace("directory_lost", "later").replace("\"snapshot\"", "\"later\""));
    assert!(!sick.is_sound());
    assert_eq!(sick.activity().transfers[0].phase, TransferPhase::Waiting);

    let damaged = read(&DAMAGED.replace("unreadable", "later"));
    assert!(write(&damaged.integrity).contains("\"defect\":\"later\""));
}

#[test]
fn a_report_needs_each_key_that_can_indicate_a_fault() {
    for key in ["sickness", "integrity", "findings", "defects"] {
        let json = SOUND.replace(key, "other");
        let error = parse::<MemberReport>(MemberId(1), json.as_bytes()).unwrap_err();
        assert!(error.to_string().contains(&format!("missing field `{key}`")), "{error}");
    }
}

#[tokio::test]
async fn release_0_7_0_reads_the_response_of_a_member() {
    let dir = tempfile::tempdir().unwrap();
    for data in [Data::Memory, Data::Dir(dir.path().into())] {
        let node = Node::open(Options { data, shards: 2, ..Options::default() }).await.unwrap();
        node.partition("p").put("k", "v").await.unwrap();
        let response = node.request_to(node.whoami(), Request::new(INFO).body("shards")).await;
        let json = String::from_utf8(response.unwrap().body.into()).unwrap();
        assert_old_parser_agrees(&json, &read(&json));
        assert_eq!(read(&json).shards.map(|loads| loads.len()), Some(2));
        node.close().await.unwrap();
    }
}
