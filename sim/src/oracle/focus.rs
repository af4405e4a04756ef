//! Lets only one check fail, to show that it detects a bug that another check sees earlier.

use std::env;
use std::io::{self, Write};
use std::sync::LazyLock;

use ring_core::ordered::OrdSet;

/// If the variable `SIM_CHECK` names a check, ignores the violations of all others.
#[derive(Debug, Default)]
pub(super) struct Focus {
    ignored: OrdSet<&'static str>,
}

impl Focus {
    /// Reports the first violation of each check that it ignores, even if the test passes.
    pub(super) fn admits(&mut self, check: &'static str, problem: &str) -> bool {
        static SELECTED: LazyLock<Option<String>> = LazyLock::new(|| env::var("SIM_CHECK").ok());
        let is_admitted = SELECTED.as_deref().is_none_or(|selected| selected == check);
        if !is_admitted && self.ignored.insert(check) {
            let line = format!("SIM_CHECK ignores a violation of {check} ({problem})\n");
            io::stderr().write_all(line.as_bytes()).expect("standard error can be written");
        }
        is_admitted
    }
}
