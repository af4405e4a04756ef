use alloc::vec;

use super::*;
use crate::node::fixture::Is::{Absent, Defective, Free, Sick, Sound};
use crate::node::fixture::{Fixture, Is, SHARD};

const DAMAGED: Is = Defective(Defect::Damaged);
const UNREADABLE: Is = Defective(Defect::Unreadable);
const DIVERGED: Is = Defective(Defect::Diverged);

fn sources(fixture: &Fixture) -> Sources<'_> {
    let (members, replicas) = (fixture.members(), &fixture.replicas);
    Sources { now: fixture.now, members, replicas, format: format::REPAIRS, headroom: 100 }
}

fn with_flaw(is_blocking: bool, bytes: u64) -> Repairs {
    let mut repairs = Repairs::default();
    repairs.on_flaws(vec![Flaw { groups: vec![SHARD], is_blocking, holds_up: vec![], bytes }]);
    repairs
}

#[test]
fn a_replica_is_given_up_only_with_a_source() {
    use RepairObstacle::{NoMajority, NoRoom, NoSoundCopy, NoSource};
    // The other members, whether a read needs the data, and the size of the replica.
    let table = [
        ([Sound, Sound], false, 100, None),
        ([Sound, Sound], false, 101, Some(NoRoom)),
        ([Sound, Absent], false, 1, Some(NoMajority)),
        ([Sound, Absent], true, 101, None),
        ([DAMAGED, UNREADABLE], true, 1, Some(NoSoundCopy)),
        ([DAMAGED, DIVERGED], true, 1, Some(NoSoundCopy)),
        ([DIVERGED, Absent], true, 1, Some(NoSource)),
        ([DAMAGED, Absent], true, 1, Some(NoSource)),
        ([Free(100), Sick(Sickness::StoreStalled)], true, 1, Some(NoSource)),
        ([Absent, Sick(Sickness::StoreSlow)], true, 1, None),
    ];
    for ([second, third], is_blocking, bytes, expected) in table {
        let fixture = Fixture::leader([Sound, second, third]);
        let found = with_flaw(is_blocking, bytes).obstacle(SHARD, &sources(&fixture));
        assert_eq!(found, expected, "{second:?} {third:?} {is_blocking} {bytes}");
    }
}

#[test]
fn a_repair_waits_for_the_reports_of_other_findings() {
    let fixture = Fixture::leader([Sound; 3]);
    let (timers, mut repairs) = (&fixture.config.timers, with_flaw(true, 1));
    // The tick, whether this member is out of service, and whether it gives the replica up.
    let table = [
        (0, false, false),
        (1, true, false),
        (2, false, false),
        (3, false, false),
        (4, false, true),
    ];
    for (tick, is_out_of_service, is_due) in table {
        let sources = Sources { now: fixture.now + timers.heartbeat * tick, ..sources(&fixture) };
        let due = repairs.take_due(&sources, is_out_of_service, timers);
        assert_eq!(due, Vec::from_iter(is_due.then(|| vec![SHARD])), "{tick}");
    }
}

#[test]
fn a_refill_names_the_other_shard_that_holds_it_up() {
    let fixture = Fixture::leader([Sound; 3]);
    for (holds_up, expected) in [(vec![SHARD], Some(RepairObstacle::OtherShard)), (vec![], None)] {
        let mut repairs = Repairs::default();
        repairs.note_damaged(SHARD);
        repairs.on_flaws(vec![Flaw {
            groups: vec![GroupId(9)],
            is_blocking: true,
            holds_up,
            bytes: 1,
        }]);
        assert_eq!(repairs.obstacle(SHARD, &sources(&fixture)), expected);
    }
}

#[test]
fn frequent_refills_pause_unless_the_majority_needs_the_replica() {
    let (spared, needed) = (Fixture::leader([Sound; 3]), Fixture::leader([Sound, Sound, Absent]));
    let (timers, mut repairs) = (&spared.config.timers, Repairs::default());
    for timeouts in [0, 0, 0, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 1024] {
        repairs.on_refilled(spared.now, SHARD, timers);
        repairs.note_damaged(SHARD);
        let expected = (timeouts > 0).then_some(RepairObstacle::TooFrequent);
        assert_eq!(repairs.obstacle(SHARD, &sources(&spared)), expected);
        assert_eq!(repairs.may_request_refill(SHARD, &sources(&spared)), timeouts == 0);
        assert!(repairs.may_request_refill(SHARD, &sources(&needed)));

        let end = spared.now + timers.election_max * timeouts;
        assert!(!repairs.backoff.holds(end, SHARD));
        assert!(timeouts == 0 || repairs.backoff.holds(Instant(end.0 - 1), SHARD));
    }

    let mut forgiven = repairs.clone();
    forgiven.end_pause(SHARD);
    assert!(forgiven.may_request_refill(SHARD, &sources(&spared)));
    let later = spared.now + core::time::Duration::from_secs(48 * 3600);
    repairs.on_refilled(later, SHARD, timers);
    assert!(!repairs.backoff.holds(later, SHARD));
}

#[test]
fn a_diverged_replica_yields_unless_it_is_the_last_source_of_a_refill() {
    let table = [
        ([Sound, Sound], Soundness::Suspect),
        ([Absent, DAMAGED], Soundness::Suspect),
        ([DIVERGED, DIVERGED], Soundness::Suspect),
        ([Sound, DAMAGED], Soundness::Suspect),
        ([DIVERGED, DAMAGED], Soundness::Suspect),
        ([UNREADABLE, DAMAGED], Soundness::Suspect),
        ([DAMAGED, DAMAGED], Soundness::Sound),
    ];
    for ([second, third], expected) in table {
        let (fixture, mut repairs) =
            (Fixture::leader([DIVERGED, second, third]), Repairs::default());
        repairs.set_diverged(SHARD, true);
        assert_eq!(repairs.assess(fixture.members(), &fixture.replicas), [(SHARD, expected)]);
        assert_eq!(repairs.is_yielding(SHARD), expected == Soundness::Suspect);
    }
}

#[test]
fn a_divergence_is_tied_only_if_it_includes_all_voters() {
    let table = [(DIVERGED, Some(RepairObstacle::Tied)), (Sound, None), (Absent, None)];
    for (third, expected) in table {
        // This member has yet to report its own divergence.
        let (fixture, mut repairs) =
            (Fixture::leader([Sound, DIVERGED, third]), Repairs::default());
        repairs.set_diverged(SHARD, true);
        let (now, members, replicas) = (fixture.now, fixture.members(), &fixture.replicas);
        let sources = Sources { now, members, replicas, format: format::REPAIRS, headroom: 0 };
        assert_eq!(repairs.obstacle(SHARD, &sources), expected, "{third:?}");
    }
}

#[test]
fn an_operator_chooses_a_diverged_source_by_giving_up_the_others() {
    use RepairObstacle::{NoSoundCopy, NoSource, Tied};
    // The other members, the obstacle to the request, and that to the refill.
    let table = [
        ([DIVERGED, DIVERGED], None, Some(Tied)),
        ([DIVERGED, DAMAGED], None, None),
        ([DIVERGED, Absent], Some(NoSource), Some(NoSource)),
        ([DAMAGED, DAMAGED], Some(NoSoundCopy), Some(NoSoundCopy)),
    ];
    for ([second, third], to_request, to_refill) in table {
        let fixture = Fixture::leader([Sound, second, third]);
        let sources = sources(&fixture);
        assert_eq!(sources.check_request(SHARD).err(), to_request, "{second:?} {third:?}");
        assert_eq!(sources.check_refill(SHARD).err(), to_refill, "{second:?} {third:?}");
    }
}

#[test]
fn new_voters_must_keep_the_best_copy() {
    // The members 2 and 3 become the voters.
    let table = [
        ([Sound, Sound, UNREADABLE], true),
        ([Sound, Sound, DAMAGED], false),
        ([UNREADABLE, UNREADABLE, UNREADABLE], false),
        ([Sound, DIVERGED, DIVERGED], false),
        ([UNREADABLE, DIVERGED, DIVERGED], true),
    ];
    for (states, expected) in table {
        let fixture = Fixture::leader(states);
        let (present, voters) =
            (fixture.group().raft.membership(), [2, 3].map(|it| fixture.voter(it)));
        assert_eq!(
            can_keep_data(fixture.members(), SHARD, present, &voters),
            expected,
            "{states:?}"
        );
    }
}
