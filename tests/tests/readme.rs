//! Runs the commands of the README and of the pages in `docs/`.
//!
//! The `sh` blocks of a page run in order, in one directory. A server runs until its section ends.
//! The text after ` # ` is the last line that a command prints. A `toml` block is a file, named in
//! the text before it. Rust blocks are doctests of this crate, `c/manual.rs` runs the C programs,
//! and `tls.rs` runs the commands for several machines. `# Destroyed: NAME` kills a member.

mod quick_start;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use libring::{Data, Node, Options};
use tempfile::TempDir;
use tests::WAIT_TIMEOUT;
use tests::ports::Ports;
use tests::program::{Program, ring};

#[test]
fn the_commands_of_the_readme_work() {
    type_page("README.md");
}

#[test]
fn the_tutorial_runs_as_printed() {
    type_page("docs/tutorial.md");
}

#[test]
fn the_commands_of_the_guide_to_shared_procs_work() {
    type_page("docs/guide/procs.md");
}

#[test]
fn every_command_of_the_command_line_page_works() {
    type_page("docs/reference/cli.md");
}

/// The page forms clusters in three ways: from a fixed list, by joining, and by peer discovery. One
/// member leaves.
#[test]
fn the_clusters_of_the_pages_form() {
    type_page("docs/guide/clusters.md");
}

#[test]
fn a_backup_is_taken_and_each_disaster_has_its_way_out() {
    type_page("docs/guide/backups.md");
    type_page("docs/guide/disaster-recovery.md");
}

#[test]
fn the_commands_that_inspect_a_cluster_work() {
    type_page("docs/guide/health.md");
    type_page("docs/guide/monitoring.md");
    type_page("docs/guide/troubleshooting.md");
}

#[test]
fn the_commands_that_maintain_a_cluster_work() {
    type_page("docs/guide/disk.md");
    type_page("docs/guide/upgrading.md");
}

#[test]
fn a_command_runs_under_a_lock() {
    type_page("docs/guide/semaphores.md");
}

#[test]
fn the_configuration_file_of_the_pages_is_taken() {
    type_page("docs/reference/configuration.md");
}

/// Some test must run every code block, or the block could become outdated unnoticed.
#[test]
fn every_block_is_under_test() {
    let (c, tls) = (include_str!("c/manual.rs"), include_str!("tls.rs"));
    for page in crate::tidy::pages().into_iter().chain([String::from("README.md")]) {
        // The tests of the Node.js and Python packages run these pages.
        if ["docs/reference/node.md", "docs/reference/python.md"].contains(&&*page) {
            continue;
        }
        let included = format!("include_str!(\"../../{page}\")");
        let is_compiled = c.contains(&format!("include_str!(\"../../../{page}\")"));
        let is_typed = include_str!("readme.rs").contains(&format!("type_page(\"{page}\")"));
        for block in blocks(&read(&page)) {
            let is_tested = match &*block.language {
                "text" => true,
                // `tutorial_cluster.rs` runs these.
                "js" | "python" | "rust" | "sh" if page == "docs/tutorial-cluster.md" => true,
                // `quick_start.rs` runs this.
                "js" if page == "README.md" => true,
                "rust" => include_str!("../src/lib.rs").contains(&included),
                "c" | "cpp" => is_compiled,
                "sh" => is_typed || is_compiled || tls.contains(&included),
                "toml" => is_typed,
                // `guides.test.js` and `test_guides.py` find these.
                "js" | "python" if page.starts_with("docs/guide/") => true,
                "js" => read("bindings/node/test/docs.test.js").contains(&page),
                "python" => read("bindings/python/tests/test_docs.py").contains(&page),
                _ => false,
            };
            assert!(is_tested, "{page}: no test runs blocks in {:?}", block.language);
        }
    }
}

#[test]
fn the_readme_installs_the_packages_of_the_checkout() {
    let readme = read("README.md");
    for (command, folder, package) in [
        ("cargo install --locked --path ", "cli", "ring-cli"),
        ("cargo add --path ../libring/", "runtime", "libring"),
    ] {
        assert!(readme.contains(&format!("`{command}{folder}`")), "{command}{folder}");
        assert!(read(&format!("{folder}/Cargo.toml")).contains(&format!("name = \"{package}\"")));
    }
}

/// The table of metrics is complete. The member here has no certificate, so the test adds the
/// metric for certificate expiry itself.
#[tokio::test]
async fn every_metric_is_in_the_table() {
    let listen = Some(String::from("127.0.0.1:0"));
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let options = Options { data: Data::Dir(dir.path().into()), listen, ..Options::default() };
    let node = Node::open(options).await.expect("a cluster of one");
    let text = node.metrics_text().await.expect("the node is open");
    node.close().await.expect("the node closes");
    let exported = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next());
    let exported = exported.chain(["ring_certificate_expiry_timestamp_seconds"]);

    let page = read("docs/reference/metrics.md");
    let listed = page.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let listed = listed.filter(|name| name.starts_with("ring_"));
    assert_eq!(listed.collect::<BTreeSet<_>>(), exported.collect::<BTreeSet<_>>());
}

#[test]
fn every_option_is_in_the_table() {
    let page = read("docs/reference/configuration.md");
    let mut serve = ring();
    serve.args(["serve", "--help"]);
    let help = Program::spawn(serve).wait_exit();
    let words = help.ok().lines().filter_map(|line| line.split_whitespace().next());
    let flags = words.filter(|word| word.starts_with("--"));
    // The table omits `--config` and the flags that all commands share.
    let others = ["--config", "--help", "--version", "--connect", "--timeout", "--json"];
    let flags: BTreeSet<&str> = flags.filter(|flag| !others.contains(flag)).collect();
    assert!(flags.contains("--name"), "{help:?}");
    for flag in flags {
        assert!(page.contains(&format!("| `{flag}")), "{flag} is not in the table");
    }

    let header = read("include/ring.cdef.h");
    let (before, _) =
        header.split_once("} ring_options_t;").expect("the header defines the options");
    let (_, fields) = before.rsplit_once("typedef struct {").expect("a struct begins");
    // `TYPE NAME;`, or `void (*NAME)(...);`
    let name = |field: &str| {
        let name = field.split_once("(*").map_or(field, |(_, rest)| rest);
        let name = name.split(')').next()?.trim_end_matches(';').rsplit([' ', '*']).next()?;
        (!name.is_empty()).then(|| name.to_owned())
    };
    let names: Vec<String> = fields.lines().filter_map(|line| name(line.trim())).collect();
    assert!(names.iter().any(|name| name == "data_dir"), "{names:?}");
    let is_plumbing = |name: &String| {
        let own = ["size", "flags", "log_arg", "log_free"].contains(&&**name);
        own || name.starts_with("reserved") || name.starts_with("n_")
    };
    for name in names.iter().filter(|name| !is_plumbing(name)) {
        assert!(page.contains(&format!("`{name}`")), "{name} is not in the table");
    }
}

/// Runs all commands of a page.
fn type_page(page: &str) {
    let text = read(page);
    let user = User::new(&text);
    let has_own_test =
        |section: &&str| page == "README.md" && section.starts_with(quick_start::HEADING);
    let sections = text.split("\n## ").filter(|section| !has_own_test(section));
    let typed: usize = sections.map(|section| user.type_section(section)).sum();
    assert!(typed > 0, "{page} has no commands");
}

/// A simulated reader of a page, with a private directory and ports.
struct User {
    home: TempDir,
    ports: Ports,
    /// The addresses that the page names. Each is replaced by the port at the same index in
    /// `ports`.
    addresses: Vec<String>,
}

/// The running servers, each with the command line that started it.
type Running = Vec<(String, Program)>;

impl User {
    fn new(page: &str) -> Self {
        let digits = |rest: &str| rest.chars().take_while(char::is_ascii_digit).collect::<String>();
        let ports = page.split(HOST).skip(1).map(digits).filter(|port| !port.is_empty());
        let addresses: BTreeSet<String> = ports.map(|port| format!("{HOST}{port}")).collect();
        // `ring dev` needs three ports even if the page names fewer.
        let count = u16::try_from(addresses.len().max(3)).expect("a page names a few addresses");
        Self {
            home: tempfile::tempdir().expect("the temporary directory can be written"),
            ports: Ports::reserve(count),
            addresses: addresses.into_iter().collect(),
        }
    }

    /// Runs the commands of one section, and returns their number.
    fn type_section(&self, section: &str) -> usize {
        let mut running = Running::new();
        let mut exported = Vec::new();
        let mut typed = 0;
        for block in blocks(section) {
            match &*block.language {
                "toml" => self.save(&block),
                "sh" => {
                    for line in block.text.lines().filter(|line| !line.is_empty()) {
                        let killed = ["# Destroyed: ", "# kill -9 the process of member "];
                        if let Some(name) = killed.iter().find_map(|mark| line.strip_prefix(mark)) {
                            running.retain(|(line, _)| !line.contains(&format!(" --name {name} ")));
                        } else if let Some(variable) = line.strip_prefix("export ") {
                            let (name, value) = variable.split_once('=').expect("NAME=VALUE");
                            exported.push((name.to_owned(), self.own(value)));
                        } else if !line.starts_with('#') {
                            self.type_line(&self.own(line), &exported, &mut running);
                            typed += 1;
                        }
                    }
                }
                _ => {}
            }
        }
        wait_up(&running);
        running.iter().for_each(|(_, program)| program.terminate());
        for (_, program) in &running {
            program.wait_exit().ok();
        }
        typed
    }

    fn type_line(&self, line: &str, exported: &[(String, String)], running: &mut Running) {
        let (words, expected) = match line.split_once(" # ") {
            Some((words, expected)) => (words.trim_end(), Some(expected.trim())),
            None => (line, None),
        };
        let mut words = words.split_whitespace();
        assert_eq!(words.next(), Some("ring"), "{line}");
        let all = words.clone();
        let typed = || {
            let mut command = ring();
            let home = self.home.path();
            command.args(all.clone()).env("XDG_STATE_HOME", home).current_dir(home);
            command.envs(exported.iter().cloned());
            command
        };
        let mut command = typed();
        let verb = words.find(|word| ["dev", "serve", "leave"].contains(word));
        if verb == Some("dev") {
            command.args(["--port", &self.ports.first().to_string()]);
        }
        if let Some("dev" | "serve") = verb {
            let program = Program::spawn(command);
            if let Some(expected) = expected {
                drop(program.wait_line(expected));
            }
            running.push((format!("{line} "), program));
            return;
        }
        wait_up(running);
        let (began, mut exit) = (Instant::now(), Program::spawn(command).wait_exit());
        // Retry if `ring status` ran while a shard's leadership was moving to a new member.
        while exit.stdout.contains("being elected: check again") && began.elapsed() < WAIT_TIMEOUT {
            exit = Program::spawn(typed()).wait_exit();
        }
        if let Some(expected) = expected {
            assert_eq!(exit.ok().lines().next_back(), Some(expected), "{line}");
        } else {
            exit.ok();
        }
        if verb == Some("leave") {
            let name = format!(" --name {} ", words.next().expect("a member leaves"));
            let member = running.iter().find(|(line, _)| line.contains(&name));
            let left = member.expect("the member was started earlier").1.wait_exit();
            assert!(left.ok().contains("has left: it no longer holds any data"), "{left:?}");
        }
    }

    /// Saves a file under the last file name that the page mentions before the block.
    fn save(&self, block: &Block) {
        let mut names = block.before.split('`').filter(|name| name.ends_with(".toml"));
        let name = names.next_back().expect("the text before the block names the file");
        let written = fs::write(self.home.path().join(name), self.own(&block.text));
        written.expect("the temporary directory can be written");
    }

    /// Replaces the page's ports with this reader's.
    fn own(&self, text: &str) -> String {
        let addresses = self.addresses.iter().enumerate();
        addresses.fold(text.to_owned(), |text, (k, printed)| {
            text.replace(printed, &self.ports.address(k))
        })
    }
}

/// Initial members wait for each other, so start all of them before waiting for any.
fn wait_up(running: &Running) {
    for (line, program) in running {
        if line.contains(" serve ") && !program.has_ended() {
            drop(program.wait_line(" is up: "));
        }
    }
}

/// A fenced block.
pub(crate) struct Block {
    /// The text between the previous block and this block.
    before: String,
    pub(crate) language: String,
    pub(crate) text: String,
}

pub(crate) fn blocks(page: &str) -> Vec<Block> {
    let parts: Vec<&str> = page.split("```").collect();
    let block = |pair: &[&str]| {
        let [before, block] = pair else { return None };
        let (language, text) = block.split_once('\n')?;
        Some(Block { before: (*before).into(), language: language.into(), text: text.into() })
    };
    parts.chunks(2).filter_map(block).collect()
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

const HOST: &str = "127.0.0.1:";
