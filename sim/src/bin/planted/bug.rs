//! Reads and updates the `.bug` files.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use crate::{Error, all_or_errors};

/// A bug to plant.
#[derive(Debug)]
pub(crate) struct Bug {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) suite: Suite,
    pub(crate) recorded: Option<Case>,
    pub(crate) blocks: Vec<Block>,
    path: PathBuf,
}

/// The suite that must detect a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Suite {
    /// The seeds of `swarm`, with these flags.
    Swarm(&'static str),
    /// Random trials of small clusters of failure detectors.
    Gossip,
    /// Random trials of the job queues of one shard.
    Jobs,
    /// The simulator's scripted failovers, each of which runs 20 seeds.
    Failovers,
    /// Core's unit tests, for behaviour that the simulator does not reach.
    Core,
}

/// One run of a suite.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Case {
    Seed(u64),
    Test(String),
}

/// Whole lines of the source, and the lines that replace them.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) old: Vec<String>,
    pub(crate) new: Vec<String>,
}

/// Reads all bugs in a directory, in the order of their ids.
pub(crate) fn load(directory: &Path) -> Result<Vec<Bug>, Error> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = file_name(&path);
        if !name.starts_with('.') && !name.ends_with(".md") {
            let text = fs::read_to_string(&path).map_err(|error| format!("{name}: {error}"))?;
            files.push((path, text));
        }
    }
    Ok(parse_all(&files)?)
}

fn parse_all(files: &[(PathBuf, String)]) -> Result<Vec<Bug>, String> {
    let mut bugs = all_or_errors(files.iter().map(|(path, text)| Bug::parse(path, text)))?;
    bugs.sort_by_cached_key(|bug| {
        let digits: String = bug.id.chars().filter(char::is_ascii_digit).collect();
        (bug.id.chars().next(), digits.parse::<u64>().ok(), bug.id.clone(), bug.path.clone())
    });
    match bugs.array_windows().find(|[first, second]| first.id == second.id) {
        Some([first, second]) => {
            let other = file_name(&first.path);
            Err(second.problem(&format!("{other} has the same id; give one of them an unused id")))
        }
        None => Ok(bugs),
    }
}

impl Bug {
    pub(crate) fn parse(path: &Path, text: &str) -> Result<Self, String> {
        let file = file_name(path);
        let located = |problem: String| format!("{file}: {problem}");
        let is_id = |id: &str| !id.is_empty() && id.chars().all(|c| c.is_ascii_alphanumeric());
        let parts = file.strip_suffix(".bug").and_then(|stem| stem.split_once('-'));
        let Some((id, name)) = parts.filter(|(id, _)| is_id(id)) else {
            return Err(located(String::from("name the file ID-name.bug, such as R2-a-name.bug")));
        };
        let lines: Vec<&str> = text.lines().collect();
        let (header, blocks) = split_at_line(&lines, OLD).unwrap_or((&lines[..], &[]));
        let suite = Suite::parse(field(header, SUITE).map_err(located)?).map_err(located)?;
        Ok(Self {
            id: id.to_owned(),
            name: name.replace('-', " "),
            suite,
            recorded: parse_case(header, suite).map_err(located)?,
            blocks: parse_blocks(blocks).map_err(located)?,
            path: path.to_owned(),
        })
    }

    /// A message about this bug, which names its file.
    pub(crate) fn problem(&self, problem: &str) -> String {
        format!("{}: {problem}", file_name(&self.path))
    }

    pub(crate) fn has_recorded(&self, case: &Case) -> bool {
        self.recorded.as_ref().is_some_and(|recorded| recorded.line() == case.line())
    }

    /// Writes the seed or test that detects this bug to its file.
    pub(crate) fn record(&self, case: &Case) -> io::Result<()> {
        fs::write(&self.path, with_case(&fs::read_to_string(&self.path)?, case))
    }
}

impl Suite {
    fn parse(name: Option<&str>) -> Result<Self, String> {
        let known = SUITES.iter().find(|(known, _)| Some(*known) == name);
        known.map(|(_, suite)| *suite).ok_or_else(|| {
            let names = SUITES.map(|(name, _)| name).join(", ");
            match name {
                Some(name) => format!("unknown suite `{name}`; use one of {names}"),
                None => format!("no suite; add a `{SUITE}` line with one of {names}"),
            }
        })
    }
}

impl Case {
    /// The line that records this case. It omits a test's module, so that the test can move.
    fn line(&self) -> String {
        match self {
            Self::Seed(seed) => format!("{SEED} {seed}"),
            Self::Test(test) => format!("{TEST} {}", test.rsplit("::").next().unwrap_or(test)),
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seed(seed) => write!(f, "seed {seed}"),
            Self::Test(test) => write!(f, "`{test}`"),
        }
    }
}

fn parse_case(header: &[&str], suite: Suite) -> Result<Option<Case>, String> {
    match (suite, field(header, SEED)?, field(header, TEST)?) {
        (Suite::Core | Suite::Failovers, None, test) => {
            Ok(test.map(|test| Case::Test(test.to_owned())))
        }
        (Suite::Core | Suite::Failovers, Some(_), _) => {
            Err(format!("this suite has no seeds; use `{TEST}`"))
        }
        (_, _, Some(_)) => Err(format!("this suite has no tests; use `{SEED}`")),
        (_, None, None) => Ok(None),
        (_, Some(seed), None) => match seed.parse() {
            Ok(seed) => Ok(Some(Case::Seed(seed))),
            Err(_) => Err(format!("invalid seed `{seed}`; write one number")),
        },
    }
}

fn field<'a>(header: &[&'a str], key: &str) -> Result<Option<&'a str>, String> {
    let mut values = header.iter().filter_map(|line| line.strip_prefix(key));
    match (values.next(), values.next()) {
        (value, None) => Ok(value.map(str::trim)),
        (_, Some(_)) => Err(format!("more than one `{key}` line; keep one")),
    }
}

/// Parses the lines that follow the first [`OLD`].
fn parse_blocks(lines: &[&str]) -> Result<Vec<Block>, String> {
    let mut blocks = Vec::new();
    for (lines, number) in lines.split(|line| *line == OLD).zip(1..) {
        let parts = split_at_line(lines, END)
            .filter(|(_, after)| after.iter().all(|line| line.trim().is_empty()))
            .and_then(|(block, _)| split_at_line(block, NEW))
            .filter(|(old, new)| !old.is_empty() && !new.contains(&NEW));
        let Some((old, new)) = parts else {
            return Err(format!(
                "block {number} is missing or malformed; write `{OLD}`, at least one old line, \
                 `{NEW}`, the new lines, and `{END}`, with only blank lines after it"
            ));
        };
        if old == new {
            return Err(format!("block {number} changes nothing; edit its new text or remove it"));
        }
        let owned = |lines: &[&str]| lines.iter().map(ToString::to_string).collect();
        blocks.push(Block { old: owned(old), new: owned(new) });
    }
    Ok(blocks)
}

/// The lines before and after the first `marker`.
fn split_at_line<'a>(lines: &'a [&'a str], marker: &str) -> Option<(&'a [&'a str], &'a [&'a str])> {
    let at = lines.iter().position(|line| *line == marker)?;
    Some((&lines[..at], &lines[at + 1..]))
}

/// The text of a bug's file, with `case` in place of the recorded one.
fn with_case(text: &str, case: &Case) -> String {
    let (header, blocks) = text.split_at(text.find(&format!("\n{OLD}")).map_or(0, |at| at + 1));
    let kept = header.lines().filter(|line| !line.starts_with(SEED) && !line.starts_with(TEST));
    let lines = kept.map(|line| match line.starts_with(SUITE) {
        true => format!("{line}\n{}\n", case.line()),
        false => format!("{line}\n"),
    });
    lines.collect::<String>() + blocks
}

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

const SUITES: [(&str, Suite); 28] = [
    ("steady", Suite::Swarm("--steady")),
    ("churn", Suite::Swarm("--churn")),
    ("replicas", Suite::Swarm("--replicas")),
    ("torn", Suite::Swarm("--torn")),
    ("tails", Suite::Swarm("--tails")),
    ("leases", Suite::Swarm("--leases")),
    ("transactions", Suite::Swarm("--transactions")),
    ("topics", Suite::Swarm("--topics")),
    ("backups", Suite::Swarm("--backups")),
    ("mixed", Suite::Swarm("--mixed")),
    ("production", Suite::Swarm("--production")),
    ("rollbacks", Suite::Swarm("--rollbacks")),
    ("sick", Suite::Swarm("--sick")),
    ("damage", Suite::Swarm("--damage")),
    ("deployments", Suite::Swarm("--deployments")),
    ("shrinkage", Suite::Swarm("--shrinkage")),
    ("first-member", Suite::Swarm("--first-member")),
    ("caches", Suite::Swarm("--caches")),
    ("full-caches", Suite::Swarm("--full-caches")),
    ("read-cache", Suite::Swarm("--read-cache")),
    ("clocks", Suite::Swarm("--clocks")),
    ("takers", Suite::Swarm("--takers")),
    ("limits", Suite::Swarm("--mixed --small-limits")),
    ("queues", Suite::Swarm("--production --queues --calm")),
    ("gossip", Suite::Gossip),
    ("jobs", Suite::Jobs),
    ("failovers", Suite::Failovers),
    ("core", Suite::Core),
];
const SUITE: &str = "Suite:";
const SEED: &str = "Seed:";
const TEST: &str = "Test:";
const OLD: &str = "<<<<<<< old";
const NEW: &str = "=======";
const END: &str = ">>>>>>> new";

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The text of a bug's file. Each old and new text ends with a line break, or is empty.
    fn text(header: &str, blocks: &[(&str, &str)]) -> String {
        let blocks = blocks.iter().map(|(old, new)| format!("\n{OLD}\n{old}{NEW}\n{new}{END}\n"));
        format!("A description.\n\n{header}\n{}", blocks.collect::<String>())
    }

    pub(crate) fn bug(id: &str, header: &str, blocks: &[(&str, &str)]) -> Bug {
        Bug::parse(Path::new(&format!("{id}-a-bug.bug")), &text(header, blocks)).unwrap()
    }

    fn error(text: &str) -> String {
        Bug::parse(Path::new("R1-a-bug.bug"), text).unwrap_err()
    }

    fn files(names: &[&str]) -> Vec<(PathBuf, String)> {
        names.iter().map(|name| (PathBuf::from(name), text("Suite: core", EDIT))).collect()
    }

    pub(crate) const EDIT: &[(&str, &str)] = &[("a\n", "b\n")];

    #[test]
    fn a_file_has_a_suite_a_seed_and_blocks() {
        let bug = bug("R2b", "Suite: churn\nSeed: 12", &[("a\n\n  b\n", "c\n"), ("d\n", "")]);
        assert_eq!((&*bug.id, &*bug.name), ("R2b", "a bug"));
        assert_eq!((bug.suite, bug.recorded), (Suite::Swarm("--churn"), Some(Case::Seed(12))));
        let blocks = [
            Block { old: vec!["a".into(), "".into(), "  b".into()], new: vec!["c".into()] },
            Block { old: vec!["d".into()], new: vec![] },
        ];
        assert_eq!(bug.blocks, blocks);
    }

    #[test]
    fn an_invalid_header_is_rejected() {
        for (header, expected) in [
            ("Suite: stedy", "unknown suite `stedy`; use one of steady, churn,"),
            ("Seed: 1", "no suite; add a `Suite:` line with one of steady,"),
            ("Suite: torn\nSeed: 1, 2", "invalid seed `1, 2`; write one number"),
            ("Suite: torn\nSeed: 1\nSeed: 2", "more than one `Seed:` line; keep one"),
            ("Suite: core\nSeed: 1", "this suite has no seeds; use `Test:`"),
            ("Suite: gossip\nTest: t", "this suite has no tests; use `Seed:`"),
        ] {
            let error = error(&text(header, EDIT));
            assert!(error.starts_with(&format!("R1-a-bug.bug: {expected}")), "{error}");
        }
    }

    #[test]
    fn a_block_that_changes_nothing_is_rejected() {
        assert_eq!(
            error(&text("Suite: core", &[("a\n", "b\n"), ("c\n", "c\n")])),
            "R1-a-bug.bug: block 2 changes nothing; edit its new text or remove it"
        );
    }

    #[test]
    fn a_missing_or_malformed_block_is_rejected() {
        let valid = text("Suite: core", EDIT);
        for text in [
            text("Suite: core", &[]),
            text("Suite: core", &[("", "b\n")]),
            valid.replace(NEW, ""),
            valid.replace(NEW, &format!("{NEW}\n{NEW}")),
            valid.replace(END, ""),
            format!("{valid}\n<<<<<< old\nc\n{NEW}\n{END}\n"),
        ] {
            let error = error(&text);
            assert!(error.starts_with("R1-a-bug.bug: block 1 is missing or malformed;"), "{error}");
        }
    }

    #[test]
    fn a_duplicate_id_is_rejected() {
        assert_eq!(
            parse_all(&files(&["R1-b.bug", "R1b-c.bug", "R1-a.bug"])).unwrap_err(),
            "R1-b.bug: R1-a.bug has the same id; give one of them an unused id"
        );
    }

    #[test]
    fn every_misnamed_file_is_reported() {
        let names = ["R1-a.patch", "R2.bug", "-a.bug"];
        let expected =
            names.map(|name| format!("{name}: name the file ID-name.bug, such as R2-a-name.bug"));
        assert_eq!(parse_all(&files(&names)).unwrap_err(), expected.join("\n"));
    }

    #[test]
    fn ids_are_ordered_by_letter_and_number() {
        let bugs = parse_all(&files(&["R10-a.bug", "R2b-a.bug", "R2-a.bug", "D30-a.bug"])).unwrap();
        assert_eq!(
            bugs.iter().map(|bug| &*bug.id).collect::<Vec<_>>(),
            ["D30", "R2", "R2b", "R10"]
        );
    }

    #[test]
    fn recording_changes_only_the_line_of_the_seed_or_test() {
        let blocks = [("Seed: 1\n", "Suite: 2\n")];
        for before in ["Suite: torn", "Suite: torn\nSeed: 3"] {
            let after = with_case(&text(before, &blocks), &Case::Seed(7));
            assert_eq!(after, text("Suite: torn\nSeed: 7", &blocks));
        }
        let after = with_case(&text("Suite: core\nTest: a", EDIT), &Case::Test("raft::b".into()));
        assert_eq!(after, text("Suite: core\nTest: b", EDIT));
    }
}
