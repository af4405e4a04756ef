use super::*;
use crate::node::fixture::Is::{Absent, Defective, Free, Sick, Sound};
use crate::node::fixture::{Fixture, Is, SHARD};
use crate::wire::health::Defect;
use crate::wire::message::Fitness::{Behind, Ready, Stopping, Unable};

const SOUND: [Is; 3] = [Sound; 3];
const STALLED: Condition = stalled_for(2);
const SLOW: Condition = Condition { sickness: Some(Sickness::WalSlow), outage: Duration::ZERO };

const fn stalled_for(seconds: u64) -> Condition {
    Condition { sickness: Some(Sickness::WalStalled), outage: Duration::from_secs(seconds) }
}

fn lead(fixture: &Fixture) -> Lead<'_> {
    let (group, members, timers) = (fixture.group(), fixture.members(), &fixture.config.timers);
    Lead { now: fixture.now, id: SHARD, group, members, timers }
}

#[test]
fn the_first_reason_that_a_voter_meets_wins() {
    let preferred = Causes { preferred: Some(MemberId(2)), ..Causes::default() };
    let full = Causes { is_full: true, ..preferred };
    let yielding = Causes { is_yielding: true, ..full };
    let with = |condition| Causes { condition, ..yielding };
    let roomy = [Free(200), Sound, Free(200)];
    let diverged = [Free(200), Defective(Defect::Diverged), Free(200)];
    let strained = [Sound, Sound, Sick(Sickness::WalSlow)];
    let table = [
        (SOUND, Causes::default(), Ready, None),
        (SOUND, preferred, Ready, Some(Reason::Preferred)),
        (SOUND, preferred, Behind, None),
        (SOUND, Causes { preferred: Some(MemberId(3)), ..preferred }, Ready, None),
        (roomy, full, Behind, Some(Reason::Full)),
        (roomy, full, Unable, None),
        ([Free(100), Free(200), Sound], full, Behind, None),
        (roomy, yielding, Behind, Some(Reason::Yielding)),
        (diverged, yielding, Behind, Some(Reason::Full)),
        (SOUND, with(SLOW), Ready, Some(Reason::Sick)),
        (SOUND, with(SLOW), Behind, Some(Reason::Yielding)),
        (strained, with(SLOW), Ready, Some(Reason::Yielding)),
        (SOUND, with(STALLED), Ready, Some(Reason::Sick)),
        (SOUND, with(STALLED), Behind, None),
        (SOUND, with(stalled_for(3)), Behind, Some(Reason::Sick)),
        ([Sound, Sound, Absent], with(STALLED), Ready, None),
    ];
    for (states, causes, fitness, expected) in table {
        let fixture = Fixture::leader(states);
        let response = (fixture.voter(2), fitness);
        let reason = Handover::default().on_response(&lead(&fixture), causes, response);
        assert_eq!(reason, expected, "{states:?} {causes:?} {fitness:?}");
    }
}

#[test]
fn a_silent_voter_is_no_successor_of_a_full_leader() {
    let mut fixture = Fixture::leader([Free(200), Sound, Free(200)]);
    assert_eq!(lead(&fixture).successor_with_room(), Some(fixture.voter(2)));

    fixture.now = fixture.now + fixture.config.timers.election_max;
    assert_eq!(lead(&fixture).successor_with_room(), None);
}

#[test]
fn a_stopping_leader_chooses_among_all_responses() {
    let table = [
        ([Ready, Behind], true, Some(2)),
        ([Behind, Ready], true, Some(3)),
        ([Behind, Unable], true, Some(2)),
        ([Unable, Unable], true, None),
        ([Ready, Stopping], false, None),
    ];
    for (responses, is_awaited, successor) in table {
        let fixture = Fixture::leader(SOUND);
        let (mut handover, lead) = (Handover::default(), lead(&fixture));
        handover.resign(lead.now, lead.timers);
        let offers = Vec::from([MemberId(2), MemberId(3)]);
        assert_eq!(handover.resign_step(&lead), Step { is_awaited: true, offers, successor: None });

        let causes = Causes { condition: STALLED, ..Causes::default() };
        for (fitness, member) in responses.into_iter().zip(2..) {
            assert_eq!(handover.on_response(&lead, causes, (fixture.voter(member), fitness)), None);
        }
        let successor = successor.map(|member| fixture.voter(member).id);
        let expected = Step { is_awaited, offers: Vec::new(), successor };
        assert_eq!(handover.resign_step(&lead), expected, "{responses:?}");
    }
}

#[test]
fn a_voter_reports_its_fitness() {
    let well = Condition::default();
    let slow_leader = [Sound, Sick(Sickness::Starved), Sound];
    // The members, the voter's health, whether it is behind, whether it is in a hold.
    let table = [
        (SOUND, well, false, false, Ready),
        (SOUND, well, true, false, Behind),
        (SOUND, SLOW, false, false, Behind),
        (SOUND, well, false, true, Behind),
        (slow_leader, well, false, true, Ready),
        (SOUND, STALLED, false, false, Unable),
        ([Sound, Absent, Absent], well, false, false, Unable),
    ];
    for (states, own, is_behind, is_held, expected) in table {
        let (fixture, mut handover) = (Fixture::follower(states), Handover::default());
        let (now, view) = (fixture.now, (fixture.members(), &fixture.replicas));
        if is_held {
            handover.hold.begin(now);
        }
        let offer = Offer { group: SHARD, leader: MemberId(2), term: fixture.group().raft.term() };
        assert_eq!(handover.fitness(now, offer, (own, is_behind), view), expected, "{states:?}");
        handover.resign(now, &fixture.config.timers);
        assert_eq!(handover.fitness(now, offer, (own, is_behind), view), Stopping);
    }
}
