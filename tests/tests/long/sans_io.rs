//! More seeds of `tests/c/sans_crashes.c`.

use std::path::Path;
use std::process::Command;

use tests::WAIT_TIMEOUT;
use tests::library::{compile, libraries};
use tests::program::Program;

#[test]
fn sans_io_members_survive_the_crashes_of_200_seeds() {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("c/sans_crashes.c");
    let binary = dir.path().join("sans_crashes");
    compile(&["cc"], &source, "c99", &binary, (&libraries(), "ring"));

    let mut command = Command::new(binary);
    command.args(["1", "200"]);
    let program = Program::spawn(command);
    let exit = program.exit_within(60 * WAIT_TIMEOUT);
    let exit = exit.unwrap_or_else(|| panic!("a seed hangs:\n{}", program.output()));
    assert_eq!(exit.code, Some(0), "{exit:#?}");
}
