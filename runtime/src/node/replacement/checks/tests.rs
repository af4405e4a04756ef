use ring_core::ids::{Boot, ReplicaId};

use super::*;

const SHARD: GroupId = GroupId(1);
const OLD: MemberId = MemberId(1);

/// Members `m1`, `m2` and so on with one shard, which the second leads. The first is down.
fn survey(members: u64) -> Survey {
    let ids = || (1..=members).map(MemberId);
    let voters = ids().map(|member| Replica { id: ReplicaId(member.0), member }).collect();
    let (learners, retiring) = Default::default();
    let shard = Assignment { group: SHARD, order: 0, voters, learners, retiring, settled: true };
    let registered = |id: MemberId| Registered {
        id,
        name: format!("m{}", id.0),
        address: String::new(),
        birth: id.0,
        weight: 1,
        standing: Standing::Active,
    };
    let members = ids().map(registered).collect();
    let table = Table { version: 1, next_replica: ReplicaId(9), members, groups: vec![shard] };
    let reports = ids().skip(1).map(|id| (id, report(id))).collect();
    Survey { cluster: ClusterId(7), table: Arc::new(table), replication: 3, reports }
}

fn report(member: MemberId) -> Report {
    let replica = GroupStatus {
        group: SHARD,
        replica: ReplicaId(member.0),
        term: Term(2),
        role: if member.0 == 2 { Role::Leader } else { Role::Follower },
        leader: Some(MemberId(2)),
        last: LogIndex(10),
        commit: LogIndex(10),
        applied: LogIndex(10),
    };
    let status = MemberStatus {
        member,
        name: String::new(),
        boot: Boot(1),
        uptime: 0,
        connected: Vec::new(),
        clients: 0,
        log_bytes: 0,
        groups: vec![replica],
        members: Vec::new(),
        tags: Vec::new(),
        stays: None,
    };
    Report { status, is_sound: true }
}

fn damaged() -> Damaged {
    let (cluster, registration) = (Some(ClusterId(7)), Some(survey(1).table.members[0].clone()));
    Damaged { name: "m1".into(), birth: Some(1), cluster, registration, members_max: 255 }
}

fn report_of(survey: &mut Survey, member: u64) -> &mut Report {
    survey.reports.get_mut(&MemberId(member)).unwrap()
}

fn replica_of(survey: &mut Survey, member: u64) -> &mut GroupStatus {
    &mut report_of(survey, member).status.groups[0]
}

fn table_of(survey: &mut Survey) -> &mut Table {
    Arc::make_mut(&mut survey.table)
}

fn check(members: u64, change: impl FnOnce(&mut Survey)) -> Result<MemberId, Obstacle> {
    let mut survey = survey(members);
    change(&mut survey);
    survey.check(&damaged(), &mut Marks::default())
}

#[test]
fn a_majority_without_the_member_must_have_the_leaders_entries() {
    assert_eq!(check(3, |_| {}), Ok(OLD));
    assert_eq!(check(5, |it| drop(it.reports.remove(&MemberId(5)))), Ok(OLD));
    let refused = Err(Obstacle::NoMajority(SHARD));
    assert_eq!(check(1, |_| {}), refused);
    assert_eq!(check(2, |_| {}), refused);
    assert_eq!(check(3, |it| drop(it.reports.remove(&MemberId(3)))), refused);
    assert_eq!(check(3, |it| replica_of(it, 2).role = Role::Follower), refused);
    assert_eq!(check(3, |it| replica_of(it, 2).last = LogIndex(11)), refused);
    assert_eq!(check(3, |it| replica_of(it, 3).applied = LogIndex(9)), refused);
    assert_eq!(check(3, |it| replica_of(it, 3).term = Term(3)), refused);
    assert_eq!(check(3, |it| replica_of(it, 3).replica = ReplicaId(8)), refused);
    assert_eq!(check(3, |it| table_of(it).groups[0].settled = false), Err(Obstacle::Moving(SHARD)));
}

#[test]
fn a_busy_group_passes_once_it_has_applied_what_its_leader_first_had() {
    let (mut survey, mut marks) = (survey(3), Marks::default());
    replica_of(&mut survey, 2).last = LogIndex(12);
    assert!(survey.check(&damaged(), &mut marks).is_err());

    replica_of(&mut survey, 2).last = LogIndex(20);
    (2..=3).for_each(|member| replica_of(&mut survey, member).applied = LogIndex(12));
    assert_eq!(survey.check(&damaged(), &mut marks), Ok(OLD));

    (2..=3).for_each(|member| replica_of(&mut survey, member).term = Term(3));
    assert!(survey.check(&damaged(), &mut marks).is_err(), "a new leader sets a new mark");
}

#[test]
fn every_running_peer_must_be_sound() {
    let unsound = check(5, |it| report_of(it, 5).is_sound = false);
    assert_eq!(unsound, Err(Obstacle::Unsound("m5".into())));
    let silent = check(5, |it| {
        it.reports.remove(&MemberId(5));
        report_of(it, 2).status.connected.push(MemberId(5));
    });
    assert_eq!(silent, Err(Obstacle::Silent("m5".into())));
}

#[test]
fn the_cluster_must_list_this_member_and_not_see_it() {
    assert_eq!(check(3, |it| it.cluster = ClusterId(8)), Err(Obstacle::OtherCluster));
    assert_eq!(check(3, |it| table_of(it).members[0].name.push('x')), Err(Obstacle::Unlisted));
    assert_eq!(check(3, |it| table_of(it).members[0].birth = 9), Err(Obstacle::OtherDirectory));
    let leaving = check(3, |it| table_of(it).members[0].standing = Standing::Leaving);
    assert_eq!(leaving, Err(Obstacle::Left));
    assert_eq!(check(3, |it| report_of(it, 3).status.connected.push(OLD)), Err(Obstacle::Running));
    assert_eq!(check(3, |it| drop(it.reports.insert(OLD, report(OLD)))), Err(Obstacle::Running));

    let check = |damaged| survey(3).check(&damaged, &mut Marks::default());
    assert_eq!(check(Damaged { members_max: 3, ..damaged() }), Err(Obstacle::Full));
    assert_eq!(check(Damaged { birth: None, cluster: None, ..damaged() }), Ok(OLD));
}

#[test]
fn a_forgotten_member_passes_if_its_wal_shows_it_as_a_member_of_this_cluster() {
    let check = |change: fn(&mut Survey, &mut Damaged)| {
        let (mut survey, mut damaged) = (survey(4), damaged());
        table_of(&mut survey).members.remove(0);
        table_of(&mut survey).groups[0].voters.remove(0);
        change(&mut survey, &mut damaged);
        survey.check(&damaged, &mut Marks::default())
    };
    assert_eq!(check(|_, _| {}), Ok(OLD));
    assert_eq!(check(|_, it| it.registration.as_mut().unwrap().standing = Standing::Lost), Ok(OLD));

    let left = check(|_, it| it.registration.as_mut().unwrap().standing = Standing::Leaving);
    assert_eq!(left, Err(Obstacle::Left));
    assert_eq!(check(|_, it| it.registration = None), Err(Obstacle::Unlisted));
    assert_eq!(check(|_, it| it.cluster = None), Err(Obstacle::Unlisted));
    assert_eq!(check(|_, it| it.name.push('x')), Err(Obstacle::Unlisted));
    assert_eq!(check(|_, it| it.cluster = Some(ClusterId(8))), Err(Obstacle::OtherCluster));
    assert_eq!(check(|_, it| it.members_max = 3), Err(Obstacle::Full));
    assert_eq!(check(|it, _| report_of(it, 3).status.connected.push(OLD)), Err(Obstacle::Running));
    let minority = check(|it, _| it.reports.retain(|id, _| id.0 == 2));
    assert_eq!(minority, Err(Obstacle::NoMajority(SHARD)));
}

#[test]
fn the_old_files_are_needed_until_every_voter_has_caught_up() {
    let is_complete = |change: fn(&mut Survey)| {
        let mut survey = survey(4);
        table_of(&mut survey).members.remove(0);
        table_of(&mut survey).groups[0].voters.remove(0);
        change(&mut survey);
        survey.is_complete(OLD, MemberId(4), &mut Marks::default())
    };
    assert!(is_complete(|_| {}));
    assert!(!is_complete(|it| *it = survey(4)));
    assert!(!is_complete(|it| table_of(it).groups[0].settled = false));
    assert!(!is_complete(|it| table_of(it).groups[0].voters.truncate(2)));
    assert!(!is_complete(|it| table_of(it).members[2].standing = Standing::Lost));
    assert!(!is_complete(|it| replica_of(it, 4).applied = LogIndex(9)));
    assert!(!is_complete(|it| report_of(it, 3).is_sound = false));
    assert!(!is_complete(|it| drop(it.reports.remove(&MemberId(3)))));
}

#[test]
fn a_replacement_needs_a_day_since_the_last_and_room_for_two_copies() {
    let local = || Local { has_seeds: true, data_bytes: 50, ..Local::default() };
    let after = |age| Local { last_age_ms: Some(age), ..local() }.check();
    let recent = Obstacle::Recent { age_ms: 5, record: PathBuf::new() };
    assert_eq!((after(5), after(DAY_MS)), (Err(recent), Ok(())));

    let with = |free| Local { space: Some(DiskSpace::new(free, 600)), ..local() }.check();
    assert_eq!((with(149), with(150)), (Err(Obstacle::NoRoom { missing_bytes: 1 }), Ok(())));
}

#[test]
fn old_files_are_named_before_the_daily_limit_and_an_empty_store_is_no_damage() {
    let local = || Local { has_seeds: true, ..Local::default() };
    let both = Local { last_age_ms: Some(5), folder: Some("replaced".into()), ..local() };
    assert_eq!(both.check(), Err(Obstacle::Folder("replaced".into())));
    assert_eq!(Local { has_empty_store: true, ..local() }.check(), Err(Obstacle::EmptyStore));
}
