//! Keeps the circumstances of the test run from the programs that tests start.

use std::env;
use std::process::{Command, Stdio};
use std::sync::Once;

use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};

/// Prepares a command, so that it runs alike under `nohup`, in a script and in any shell.
pub(crate) fn isolate(command: &mut Command) {
    restore_signals();
    remove_settings(command);
}

/// Gives every later child of this process the default action for each stop signal.
///
/// `nohup` ignores SIGHUP, and a script's background job ignores SIGINT and SIGQUIT. A child
/// inherits an ignored signal, but not a caught one. This process therefore catches the signals
/// that it ignores, and does nothing when they arrive.
fn restore_signals() {
    static RESTORED: Once = Once::new();
    RESTORED.call_once(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
        let runtime = runtime.expect("a runtime can be created");
        let context = runtime.enter();
        for ignored in STOP_SIGNALS.into_iter().filter(|signal| is_ignored(*signal)) {
            // The handler outlives its stream and its runtime.
            drop(signal(SignalKind::from_raw(ignored.as_raw())).expect("it can be caught"));
        }
        drop(context);
        runtime.shutdown_background(); // An ordinary drop panics within an async test.
    });
}

/// Removes the variables with which the caller has configured its own `ring`, unless the test has
/// set them.
fn remove_settings(command: &mut Command) {
    for (name, _) in env::vars_os() {
        let is_setting = name.as_encoded_bytes().starts_with(b"RING_") && name != "RING_SKIPS";
        if is_setting && command.get_envs().all(|(own, _)| own != name) {
            command.env_remove(name);
        }
    }
}

/// Whether a child survives the signal. Reading the disposition would need `unsafe`.
fn is_ignored(signal: Signal) -> bool {
    let script = format!("ulimit -c 0; kill -{} $$", signal.as_raw());
    let status = Command::new("sh").args(["-c", &script]).stdin(Stdio::null()).status();
    status.expect("the shell can be started").success()
}

const STOP_SIGNALS: [Signal; 4] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM];
