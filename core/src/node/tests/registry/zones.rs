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
