//! The removal of members that are down.

use super::*;

impl Cluster {
    /// Five members, none of which is replaced automatically during a test.
    fn five_founders() -> Self {
        let mut cluster = Self::start(5);
        cluster.run(Duration::from_secs(5));
        cluster.call(0, put("k", "v")).unwrap();
        cluster
    }

    /// Asks for a member's removal. Returns the reason if it was refused.
    fn remove(&mut self, member: usize) -> Result<Option<ChangeRefused>, Failure> {
        match self.call(0, Action::Leave { member: self.id(member), force: false })? {
            Reply::Status(status) => Ok(status.stays),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn members_that_are_down_are_removed_one_by_one() {
    let mut cluster = Cluster::five_founders();
    for member in [4, 3] {
        cluster.cut_off(member);
        assert_eq!(cluster.remove(member), Ok(None));
        assert!(cluster.table(0).member(cluster.id(member)).is_none());
    }
    cluster.assert_voters(&[0, 1, 2]);
    cluster.assert_reads(0, "v");
}

#[test]
fn a_removal_is_refused_if_a_shard_would_have_no_majority() {
    let mut cluster = Cluster::alone();
    let second = cluster.join("m1");
    cluster.run(Duration::from_secs(10));
    cluster.cut_off(second);
    assert!(matches!(cluster.remove(second), Ok(Some(_))));
    assert_eq!(cluster.table(0).member(cluster.id(second)).unwrap().standing, Standing::Active);
}

#[test]
fn a_member_that_only_the_caller_cannot_reach_is_not_removed() {
    let mut cluster = Cluster::five_founders();
    let member = (1..5).find(|&it| cluster.leaders(GroupId::DIRECTORY) != [it]).unwrap();
    let client = cluster.client("m0", Config::default());
    cluster.net.severed.insert((member, client));
    cluster.run(Duration::from_secs(2));
    let leave = Action::Leave { member: cluster.id(member), force: false };
    assert_eq!(cluster.call(client, leave), Err(Failure::Deadline));
    assert_eq!(cluster.table(0).version, 1);
}
