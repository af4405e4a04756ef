//! Processes with a terminal, which a person may suspend at any time.

use super::processes::{Fixture, Process, until};

#[test]
fn a_suspended_shell_does_not_stop_a_service_that_has_restarted() {
    let Some(fixture) = Fixture::new("a_suspended_shell_does_not_stop_a_service") else { return };
    let (mut service, mut shell) = (fixture.start(0, &[]), start_shell(&fixture));
    assert_eq!((service.call("increment"), shell.call("increment")), (1, 2));
    service.end().ok();
    assert_eq!(shell.call("increment"), 3);
    wait_host(&mut shell);

    let (mut service, mut sum) = (fixture.start(0, &[]), 3);
    until("the service hosts", || {
        sum += 2;
        assert_eq!((shell.call("increment"), service.call("increment")), (sum - 1, sum));
        service.is_host().then_some(()).ok_or_else(String::new)
    });
    shell.program.freeze();
    assert_eq!(service.call("increment"), sum + 1);
    shell.program.thaw();
    assert_eq!(shell.call("increment"), sum + 2);
    shell.end().ok();
    service.end().ok();
}

#[test]
fn a_shell_hosts_while_the_only_other_candidate_is_paused() {
    let Some(fixture) = Fixture::new("a_shell_hosts_while_a_candidate_is_paused") else { return };
    let (mut host, mut paused) = (fixture.start(0, &[]), fixture.start(0, &[]));
    let mut shell = start_shell(&fixture);
    assert_eq!([&mut host, &mut paused, &mut shell].map(|it| it.call("increment")), [1, 2, 3]);
    paused.program.freeze();
    host.end().ok();
    assert_eq!(shell.call("increment"), 4);
    wait_host(&mut shell);

    paused.program.thaw();
    wait_host(&mut paused);
    assert_eq!(shell.call("increment"), 5);
    shell.end().ok();
    paused.end().ok();
}

fn start_shell(fixture: &Fixture) -> Process {
    fixture.start(0, &["role=terminal".into()])
}

#[track_caller]
fn wait_host(process: &mut Process) {
    until("the process hosts", || process.is_host().then_some(()).ok_or_else(String::new));
}
