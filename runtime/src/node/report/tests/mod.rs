//! The folder `responses` has reports with the keys of the previous release, and shortened paths.

use ring_core::node::{Defect, RepairObstacle};
use serde_json::Value;

use super::*;
use crate::options::{Data, Options};

const SOUND: &str = include_str!("responses/sound.json");
const SENDING: &str = include_str!("responses/sending.json");
const REPLACED: &str = include_str!("responses/replaced.json");
const DAMAGED: &str = include_str!("responses/damaged.json");
const SICK: &str = include_str!("responses/sick.json");
const REPORTS: [&str; 5] = [SOUND, SENDING, REPLACED, DAMAGED, SICK];

fn read(json: &str) -> MemberReport {
    parse(MemberId(1), json.as_bytes()).unwrap()
}

fn write(report: &impl Serialize) -> String {
    serde_json::to_string(report).unwrap()
}

#[test]
fn reports_of_the_previous_release_are_read() {
    assert_eq!(REPORTS.map(|json| read(json).is_sound()), [true, true, true, false, false]);

    let defects = &read(DAMAGED).integrity.defects[0];
    assert_eq!(defects.defect, Code::Known(Defect::Unreadable));
    assert_eq!(defects.obstacle, Some(Code::Known(RepairObstacle::NoMajority)));
    assert_eq!(read(REPLACED).replacement.unwrap().old_files, Code::Known(OldFiles::Deleted));
}

#[test]
fn a_report_keeps_the_keys_of_the_previous_release() {
    fn assert_kept<T: Serialize + DeserializeOwned>(json: &str) {
        let report: T = parse(MemberId(1), json.as_bytes()).unwrap();
        assert_contains(
            &serde_json::to_value(report).unwrap(),
            &serde_json::from_str(json).unwrap(),
        );
    }
    fn assert_contains(new: &Value, old: &Value) {
        if let Value::Object(old) = old {
            old.iter().for_each(|(key, old)| assert_contains(new.get(key).expect(key), old));
        } else if let (Value::Array(new), Value::Array(old)) = (new, old) {
            assert_eq!(new.len(), old.len());
            new.iter().zip(old).for_each(|(new, old)| assert_contains(new, old));
        } else {
            assert_eq!(new, old);
        }
    }
    REPORTS.into_iter().for_each(assert_kept::<MemberReport>);
    assert_kept::<DiskReport>(include_str!("responses/compact.json"));
    assert_kept::<VerifyReport>(include_str!("responses/verify.json"));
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
        clock_error_ms: Some(-15),
        transfers: vec![transfer],
    };
    let json = write(&MemberReport { activity: (&activity).into(), ..read(SOUND) });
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
async fn the_response_of_a_member_is_a_report() {
    let dir = tempfile::tempdir().unwrap();
    for data in [Data::Memory, Data::Dir(dir.path().into())] {
        let node = Node::open(Options { data, shards: 2, ..Options::default() }).await.unwrap();
        node.partition("p").put("k", "v").await.unwrap();
        let response = node.request_to(node.whoami(), Request::new(INFO).body("shards")).await;
        let json = String::from_utf8(response.unwrap().body.into()).unwrap();
        assert_eq!(read(&json).shards.map(|loads| loads.len()), Some(2));
        node.close().await.unwrap();
    }
}
