//! The example `sans_io_host.c` with much data.

use tests::sans_io_hosts::Hosts;

#[test]
fn three_hosts_keep_100_mib_when_all_are_killed() {
    if let Some(mut hosts) = Hosts::new("three_hosts_keep_100_mib_when_all_are_killed") {
        hosts.start_all();
        hosts.write_and_crash(100);
    }
}
