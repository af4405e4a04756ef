//! The example `sans_io_host.c` as real processes, alone and with `ring serve`.

use std::time::{Duration, Instant};

use tests::WAIT_TIMEOUT;
use tests::program::Program;
use tests::sans_io_hosts::Hosts;

#[test]
fn three_hosts_keep_their_data_when_all_are_killed() {
    if let Some(mut hosts) = Hosts::new("three_hosts_keep_their_data_when_all_are_killed") {
        hosts.start_all();
        hosts.write_and_crash(4);
    }
}

#[test]
fn a_node_joins_the_hosts_and_both_sides_acknowledge_probes() {
    let name = "a_node_joins_the_hosts_and_both_sides_acknowledge_probes";
    let Some(mut hosts) = Hosts::new(name) else { return };
    hosts.start_all();
    hosts.members.start(NODE);
    hosts.members.wait_up(NODE);
    let node = hosts.members.name(NODE);
    for host in &hosts.programs {
        drop(host.wait_line(&format!("{node} has joined")));
    }

    wait_for_acknowledged_probes(&hosts);

    // A suspended process keeps its connections, so this shows that the hosts do send probes.
    hosts.members.program(NODE).freeze();
    drop(hosts.programs[0].wait_line(&format!("{node} is suspect")));
}

#[test]
fn a_host_joins_a_node_and_handles_requests_across_a_restart() {
    let name = "a_host_joins_a_node_and_handles_requests_across_a_restart";
    let Some(mut hosts) = Hosts::new(name) else { return };
    hosts.members.start(0);
    hosts.members.wait_up(0);
    let members = &hosts.members;

    for expected in ["visit 1", "visit 2"] {
        let host = hosts.spawn(1, &[members.address(0)]);
        drop(host.wait_line("a majority is connected"));
        members.wait_led();
        let response = members.run(&["request", "--member", &members.name(1), "visit"]);
        assert_eq!(response.ok().trim_end(), expected);
        host.kill();
    }
}

#[test]
fn a_second_host_cannot_use_the_same_directory() {
    let Some(hosts) = Hosts::new("a_second_host_cannot_use_the_same_directory") else { return };
    let first = hosts.spawn(0, &[]);
    drop(first.wait_line("a majority is connected"));

    let second = hosts.spawn(0, &[]).wait_exit();
    assert_eq!(second.code, Some(1), "{second:?}");
    assert!(second.stderr.contains("cannot get exclusive use of"), "{second:?}");
}

/// Waits for a series of the node's probes during which no probe of any member fails. A busy
/// machine may delay an acknowledgement, so a failure starts a new series.
fn wait_for_acknowledged_probes(hosts: &Hosts) {
    let sample = || {
        let metrics = hosts.members.metrics(NODE);
        let output: String = hosts.programs.iter().map(Program::output).collect();
        let suspicions = output.matches("is suspect").count();
        let failures = (metrics["ring_gossip_probes_failed_total"], suspicions);
        (metrics["ring_gossip_probes_total"], failures)
    };
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let (mut first_probe, mut earlier_failures) = sample();
    loop {
        let exit = hosts.members.program(NODE).exit_within(Duration::from_millis(200));
        assert!(exit.is_none(), "{exit:?}");
        let (probes, failures) = sample();
        if failures != earlier_failures {
            first_probe = probes;
            earlier_failures = failures;
        } else if probes > first_probe + PROBES {
            return;
        }
        assert!(Instant::now() < deadline, "failed probes, and suspicions: {failures:?}");
    }
}

/// The member that runs as `ring serve`.
const NODE: usize = 3;

/// Any five consecutive probes of a member include one whole round over its three peers.
const PROBES: u64 = 5;
