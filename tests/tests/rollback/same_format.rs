//! This code has no newer format than 0.6.0, so a cluster can return to that release at any time.

use crate::deployment::Release::{Current, V0_5, V0_6};
use crate::deployment::{Deployment, Kind, Release};
use crate::load::Load;
use crate::{compact, roll};

#[test]
fn a_new_cluster_returns_to_0_6() {
    return_new_cluster(Kind::Serve, 3);
}

#[test]
fn a_sans_io_member_returns_to_0_6() {
    return_new_cluster(Kind::SansIo, 1);
}

#[test]
fn shared_members_return_to_ring_serve_of_0_6() {
    return_new_cluster(Kind::Shared, 3);
}

#[test]
fn a_shared_member_without_an_address_returns_to_ring_serve_of_0_6() {
    return_new_cluster(Kind::SharedOnSocket, 1);
}

#[test]
fn an_embedded_member_of_0_6_returns_to_it() {
    let (mut cluster, mut load) = create(Kind::Embedded, 1, V0_6);
    roll(&mut cluster, &load, Current);
    return_and_upgrade(&mut cluster, &mut load, 9);
    load.finish();
}

#[test]
fn a_pending_finalization_stays_pending_and_does_not_prevent_a_return_to_0_6() {
    let (mut cluster, mut load) = create(Kind::Serve, 3, V0_5);
    roll(&mut cluster, &load, V0_6);
    cluster.wait_formats(8, 9);
    roll(&mut cluster, &load, Current);
    return_and_upgrade(&mut cluster, &mut load, 8);

    cluster.run(Current, &["upgrade", "finalize", "9"]).ok();
    return_and_upgrade(&mut cluster, &mut load, 9);
    load.finish();
}

fn return_new_cluster(kind: Kind, members: u16) {
    let (mut cluster, mut load) = create(kind, members, Current);
    return_and_upgrade(&mut cluster, &mut load, 9);
    load.finish();
}

fn create(kind: Kind, members: u16, release: Release) -> (Deployment, Load) {
    let mut cluster = Deployment::new(kind, members);
    cluster.start(&cluster.all(), release);
    let mut load = Load::start(&cluster);
    load.write_samples();
    (cluster, load)
}

/// Takes members of this code to 0.6.0 and forward again. In each direction they go once after a
/// kill, and once one by one. The cluster must keep `format` throughout.
fn return_and_upgrade(cluster: &mut Deployment, load: &mut Load, format: u8) {
    // The earlier samples are then in the store's tables, and the next ones only in the WAL.
    cluster.wait_formats(format, 9);
    compact(cluster, load);
    check_and_write(cluster, load, Current, format);

    for (release, is_killed) in [(V0_6, true), (Current, false), (V0_6, false), (Current, true)] {
        if is_killed {
            cluster.kill_all();
            cluster.start(&cluster.all(), release);
        } else {
            roll(cluster, load, release);
        }
        check_and_write(cluster, load, release, format);
    }
}

/// Checks all data and every member, and then leaves new samples for the next release.
fn check_and_write(cluster: &Deployment, load: &mut Load, release: Release, format: u8) {
    load.check();
    cluster.wait_formats(format, 9);
    if cluster.kind != Kind::SansIo {
        // Under format 9 this compares the replicas, of which the load reads only the leader.
        let verify = cluster.run(release, &["verify"]);
        assert_eq!(verify.ok().contains("compared no replicas"), format == 8, "{verify:?}");
    }
    if cluster.kind.is_shared() {
        // A shared member wrote this file, and 0.6.0 must ignore it.
        assert!(cluster.all().into_iter().all(|k| cluster.members.data(k).join("HOST").exists()));
    }
    load.write_samples();
}
