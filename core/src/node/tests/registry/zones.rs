//! Members that have zones.

use super::*;

const ZONES: [&str; 6] = ["a", "b", "c", "a", "b", "c"];

impl Cluster {
    fn in_zones() -> Self {
        let mut cluster = Self::alone();
        for (place, zone) in ZONES.into_iter().enumerate() {
            if place > 0 {
                cluster.join(&alloc::format!("m{place}"));
            }
            cluster.members[place].node.config.zone = Some(zone.to_string());
        }
        cluster.run(Duration::from_secs(30));
        cluster
    }

    /// The zones that the cluster cannot lose, according to a node.
    fn indispensable(&self, node: usize) -> Vec<String> {
        assert!(self.is_idle());
        self.members[node].node.view().zones().indispensable(self.table(node), |_| true)
    }
}

#[test]
fn replicas_leave_a_lost_zone_and_spread_out_when_it_returns() {
    let mut cluster = Cluster::in_zones();
    cluster.call(0, put("k", "v")).unwrap();
    assert_eq!(cluster.indispensable(0), [""; 0]);

    [2, 5].into_iter().for_each(|member| cluster.cut_off(member));
    cluster.assert_reads(0, "v");
    cluster.run(Duration::from_secs(40));
    let lost = cluster.ids(&[2, 5]);
    assert!(GROUPS[1..].iter().all(|&group| cluster.voters(group).is_disjoint(&lost)));
    assert_ne!(cluster.indispensable(0), [""; 0], "two zones cannot both be spared");

    cluster.net.isolated.clear();
    cluster.run(Duration::from_secs(60));
    assert_eq!(cluster.indispensable(0), [""; 0]);
    cluster.assert_reads(5, "v");
}

#[test]
fn a_client_learns_the_zones() {
    let mut cluster = Cluster::in_zones();
    let client = cluster.client("m0", Config::default());
    cluster.run(Duration::from_secs(5));
    let zones = cluster.members[client].node.view().zones();
    assert!((0..6).all(|member| zones.of(cluster.id(member)) == Some(ZONES[member])));
}

/// The table changes often after a join, so a broadcast may precede the client's request for it.
#[test]
fn a_client_has_the_settings_when_its_first_table_is_a_broadcast() {
    let mut cluster = Cluster::in_zones();
    cluster.call(0, Action::SetReplication { replicas: 2 }).unwrap();
    let leader = cluster.leaders(GroupId::DIRECTORY)[0];
    cluster.net.loses = Some(|message| matches!(message, Message::TableVersion(_)));
    let client = cluster.client(&alloc::format!("m{leader}"), Config::default());
    cluster.run(Duration::from_secs(1));
    assert!(cluster.members[client].node.cluster.table().is_none());

    cluster.members[1].node.config.weight = 2;
    cluster.run(Duration::from_secs(1));
    let known = &cluster.members[client].node.cluster;
    assert!(known.table().is_some());
    assert!((0..6).all(|member| known.zones().of(cluster.id(member)) == Some(ZONES[member])));
    assert_eq!(known.replicas_under(known.replication()), 2);
}
