//! Draws mutants of core at random, and measures how many of them the tests detect.
//!
//! | module | job |
//! |---|---|
//! | `sites` | finds the places that can be changed |
//! | `changes` | the lines that have changed since a commit |
//! | `copy` | puts the mutants behind the switch |
//! | `search` | finds the mutants that a test detects |

mod changes;
mod copy;
mod search;
mod sites;

use std::io::{self, Write};
use std::path::Path;
use std::time::SystemTime;

use twox_hash::XxHash64;

use self::changes::Changes;
use self::search::Fate;
use self::sites::{Change, FOLDER, Site};
use crate::Error;
use crate::programs::{Group, Program};
use crate::workspace::{BuildError, Files, Workspace, read_sources};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run these mutants instead of drawing any. Each is a name from an earlier run, or its
    /// beginning, such as `raft/mod.rs:674:` for all mutants of that line.
    #[arg(conflicts_with_all = ["count", "seed", "since"])]
    names: Vec<String>,
    /// The number of mutants.
    #[arg(long, default_value_t = 50)]
    count: usize,
    /// Repeats a draw from the same source. Default: a new one.
    #[arg(long)]
    seed: Option<u64>,
    /// Draw only from the lines that have changed since this commit.
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
    /// Only list the mutants.
    #[arg(long)]
    list: bool,
}

/// The sites from which mutants are taken, in order.
struct Draw {
    sources: Files,
    sites: Vec<Site>,
    count: usize,
}

pub(crate) fn run(root: &Path, args: &Args) -> Result<(), Error> {
    let mut draw = Draw::new(root, args)?;
    let mut out = io::stdout();
    if args.list {
        for site in draw.mutants() {
            writeln!(out, "{}  {}", site.name, draw.describe(site))?;
        }
        return Ok(());
    }
    let workspace = Workspace::lock(root)?;
    let (suites, core) = draw.build(&workspace)?;
    let search = |program: &Program, group: Group| {
        eprintln!("running {group}: {} tests", program.tests.len());
        search::run(program, &draw.names())
    };
    let by_core = search(&core, Group::Core)?;
    let by_suites = search(&suites, Group::Suites)?;
    Ok(draw.report(&by_suites, &by_core, &mut out)?)
}

impl Draw {
    fn new(root: &Path, args: &Args) -> Result<Self, Error> {
        let sources = read_sources(root, &[FOLDER])?;
        let mut sites = Vec::new();
        for (file, text) in &sources {
            let found = sites::find(file, text);
            sites.extend(found.map_err(|error| format!("{}: {error}", file.display()))?);
        }
        if !args.names.is_empty() {
            let is_unknown = |name: &&String| !sites.iter().any(|it| it.name.starts_with(*name));
            if let Some(name) = args.names.iter().find(is_unknown) {
                return Err(format!("no mutant's name begins with {name}").into());
            }
            sites.retain(|site| args.names.iter().any(|name| site.name.starts_with(name)));
            return Ok(Self { sources, count: sites.len(), sites });
        }
        if let Some(commit) = &args.since {
            let changes = Changes::since(root, commit)?;
            sites.retain(|site| changes.contains(site));
        }
        let seed = args.seed.unwrap_or(SystemTime::UNIX_EPOCH.elapsed()?.as_secs());
        sites.sort_by_cached_key(|site| XxHash64::oneshot(seed, site.name.as_bytes()));
        let count = args.count.min(sites.len());
        if count == 0 {
            return Err("there is no mutant to draw".into());
        }
        eprintln!("--seed {seed} draws {count} of {} mutants", sites.len());
        Ok(Self { sources, sites, count })
    }

    fn mutants(&self) -> Vec<&Site> {
        self.sites.iter().take(self.count).collect()
    }

    fn names(&self) -> Vec<&str> {
        self.mutants().into_iter().map(|site| site.name.as_str()).collect()
    }

    /// Builds the suites and core's unit tests. A mutant that does not compile is replaced by the
    /// next one of the draw.
    fn build(&mut self, workspace: &Workspace) -> Result<(Program, Program), Error> {
        loop {
            workspace.write(copy::files(&self.sources, &self.mutants()), &self.names())?;
            let suites = Program::build(workspace, Group::Suites);
            match suites.and_then(|suites| Ok((suites, Program::build(workspace, Group::Core)?))) {
                Ok(programs) => return Ok(programs),
                Err(error) => self.drop_culprits(error)?,
            }
        }
    }

    fn drop_culprits(&mut self, error: BuildError) -> Result<(), BuildError> {
        let is_named = |site: &mut Site| {
            error.places.iter().any(|(file, lines)| {
                *file == site.file
                    && lines.start() <= site.lines.end()
                    && site.lines.start() <= lines.end()
            })
        };
        let drawn = self.count.min(self.sites.len());
        let culprits: Vec<Site> = self.sites.extract_if(..drawn, is_named).collect();
        for site in &culprits {
            eprintln!("{} does not compile, and is left out", site.name);
        }
        if culprits.is_empty() { Err(error) } else { Ok(()) }
    }

    /// Prints the mutants that the suites have missed, and the score.
    fn report(&self, by_suites: &[Fate], by_core: &[Fate], out: &mut impl Write) -> io::Result<()> {
        let (mut by_suites_alone, mut by_either) = (0, 0);
        for ((site, suites), core) in self.mutants().into_iter().zip(by_suites).zip(by_core) {
            let suites = match suites {
                Fate::Detected(_) => {
                    (by_suites_alone, by_either) = (by_suites_alone + 1, by_either + 1);
                    continue;
                }
                Fate::Survived => "changes a decision in the suites, and passes them",
                Fate::Unreached => "changes no decision in the suites",
            };
            writeln!(out, "{}\n  {}\n  {suites}", site.name, self.describe(site))?;
            if let Fate::Detected(test) = core {
                by_either += 1;
                writeln!(out, "  detected by {test}")?;
            } else {
                writeln!(out, "  SURVIVES")?;
            }
        }
        let (count, suites, core) = (by_suites.len(), Group::Suites, Group::Core);
        writeln!(out, "\nof {count} mutants, {suites} detect {by_suites_alone}")?;
        writeln!(out, "together with {core}, they detect {by_either}")
    }

    fn describe(&self, site: &Site) -> String {
        let code = &self.sources[&site.file][site.bytes.clone()];
        let code = code.split_whitespace().collect::<Vec<_>>().join(" ");
        match site.change {
            Change::Statement => format!("`{code}` is deleted"),
            Change::Guard(value) | Change::Operand(value) => format!("`{code}` is always {value}"),
            Change::Comparison(..) => format!("`{code}` decides otherwise for equal values"),
        }
    }
}
