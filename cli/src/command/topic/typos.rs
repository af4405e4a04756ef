//! Refuses arguments of `ring topic commit` and `ring queue add` that were evidently meant as part
//! of a flag, or as JSON.
//!
//! Every loose word is a record, so `--delay 30 m` would append the record `m`.

use std::ffi::OsString;
use std::{env, io};

use clap::{ArgMatches, Id};
use ring_cli_bulk::lines::is_json;
use rustix::fs::{FileType, SeekFrom, fstat, seek};
use rustix::io::ioctl_fionread;

use super::work::environment::CLAIM;
use crate::exit::{self, Code, Stop};
use crate::flags::lenient::{broken_json, with_remedy};
use crate::flags::time::is_time_or_unit;

/// Checks the bodies on a command line.
pub(crate) fn check(all: &ArgMatches) -> Result<(), Stop> {
    if let Some(warning) = check_beside(all, Stdin::inspect())? {
        exit::warn(&warning);
    }
    Ok(())
}

/// Returns a warning if the bodies are accepted, but may have been meant otherwise.
fn check_beside(all: &ArgMatches, stdin: Stdin) -> Result<Option<String>, Stop> {
    let Some(bodies) = bodies_of(all) else { return Ok(None) };
    let reads_stdin = matches!(&bodies[..], [only] if only.word == "-");
    if reads_stdin {
        return Ok(None);
    }
    let mistake = |(position, body): (usize, &Body<'_>)| body.mistake(position == 0, stdin);
    if let Some(mistake) = bodies.iter().enumerate().find_map(mistake) {
        return Err(Stop::new(Code::Usage, with_remedy(&mistake)));
    }
    Ok(bodies.iter().find_map(|body| body.warning(stdin)))
}

/// Returns `None` if the command line has no bodies to check.
fn bodies_of(all: &ArgMatches) -> Option<Vec<Body<'_>>> {
    let (command, verbs) = all.subcommand()?;
    let (verb, commit) = verbs.subcommand()?;
    let (is_job, own_flags): (_, &[&str]) = match (command, verb) {
        ("topic", "commit") => (false, &[]),
        ("queue", "add") => (true, &["key", "ref", "then"]),
        _ => return None,
    };
    // With `--whole`, a body is an error.
    if commit.get_flag("whole") || commit.get_flag("lenient") {
        return None;
    }
    let precedes = |id: &str, index: usize| {
        commit.indices_of(id).is_some_and(|mut values| values.any(|value| value + 1 == index))
    };
    // A global flag before the subcommand keeps an index from there, which may be another word's.
    let follows = |flag: &str, index: usize| {
        let mut others = commit.ids().map(Id::as_str).filter(|&id| id != flag);
        precedes(flag, index) && (flag != "timeout" || !others.any(|id| precedes(id, index)))
    };
    let body = |(word, index)| {
        let flag = VALUED.iter().chain(own_flags).copied().find(|flag| follows(flag, index));
        Body { word, flag, is_job }
    };
    Some(commit.get_many("body")?.zip(commit.indices_of("body")?).map(body).collect())
}

/// A loose word of the command line.
struct Body<'a> {
    word: &'a OsString,
    /// The id of the flag whose value directly precedes the word.
    flag: Option<&'static str>,
    is_job: bool,
}

impl Body<'_> {
    fn mistake(&self, is_first: bool, stdin: Stdin) -> Option<String> {
        let word = self.word.to_string_lossy();
        let remedy = match self.flag {
            _ if has_typographic_dash(&word) => String::from("a flag begins with two hyphens, --"),
            _ if word == "-" => String::from("a hyphen reads stdin only if it stands alone"),
            // Bodies usually stand together, before or after the flags.
            Some(flag) if !is_first || (TIMES.contains(&flag) && is_time_or_unit(&word)) => {
                format!("if it belongs to --{}, quote the whole value", flag.replace('_', "-"))
            }
            _ if matches!(stdin, Stdin::UnreadFile) => format!("stdin is then not read; {QUOTE}"),
            _ => return broken_json(self.word.as_encoded_bytes()),
        };
        Some(format!("{word:?} would be {}: {remedy}", self.effect()))
    }

    /// A shell loop leaves its input open beside a real body, so a pipe is no proof of a mistake.
    fn warning(&self, stdin: Stdin) -> Option<String> {
        let Stdin::Pipe { has_data } = stdin else { return None };
        let word = self.word.to_string_lossy();
        let is_odd = match self.flag {
            Some(_) => !word.starts_with(['{', '[', '"']),
            None => has_data && self.is_job && !is_json(word.as_bytes()),
        };
        is_odd.then(|| {
            format!("warning: {word:?} is {}, and stdin is not read; {QUOTE}", self.effect())
        })
    }

    fn effect(&self) -> &'static str {
        if self.is_job { "added as a job" } else { "appended as a record" }
    }
}

/// What can be learned about stdin without reading it.
#[derive(Clone, Copy, Debug)]
enum Stdin {
    /// A file with contents, of which no process has read any.
    UnreadFile,
    Pipe {
        has_data: bool,
    },
    Other,
}

impl Stdin {
    fn inspect() -> Self {
        // A worker passes its handler the record as a file, which the handler need not read.
        if env::var_os(CLAIM).is_some() {
            return Self::Other;
        }
        let stdin = io::stdin();
        let Ok(stat) = fstat(&stdin) else { return Self::Other };
        let kind = FileType::from_raw_mode(stat.st_mode);
        if kind == FileType::Fifo {
            Self::Pipe { has_data: ioctl_fionread(&stdin).is_ok_and(|bytes| bytes > 0) }
        } else if kind == FileType::RegularFile
            && stat.st_size > 0
            && seek(&stdin, SeekFrom::Current(0)) == Ok(0)
        {
            Self::UnreadFile
        } else {
            Self::Other
        }
    }
}

fn has_typographic_dash(word: &str) -> bool {
    let name = word.trim_start_matches(|c| c == '-' || DASHES.contains(&c));
    word[..word.len() - name.len()].contains(DASHES)
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && !name.contains(' ')
}

const QUOTE: &str = "quote a value that has a blank, or add </dev/null if this is intended";
/// The ids of the flags whose value may contain a blank.
const VALUED: [&str; 6] = ["at", "dedupe", "dedupe_window", "delay", "header", "timeout"];
const TIMES: [&str; 3] = ["dedupe_window", "delay", "timeout"];
/// The dashes that word processors and web pages substitute for hyphens.
const DASHES: [char; 5] = ['\u{2010}', '\u{2011}', '\u{2013}', '\u{2014}', '\u{2212}'];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args;

    #[derive(Debug, PartialEq, Eq)]
    enum Verdict {
        Accepted,
        Warned,
        Refused,
    }

    fn checked(line: &str, stdin: Stdin) -> Result<Option<String>, Stop> {
        let words = format!("ring {line}");
        let all = args::matches(words.split(' ').map(OsString::from).collect()).expect(line);
        check_beside(&all, stdin)
    }

    #[test]
    fn a_word_that_turns_off_stdin_is_refused_beside_a_file_and_reported_beside_a_pipe() {
        use Verdict::{Accepted, Refused, Warned};
        let inputs = [
            Stdin::UnreadFile,
            Stdin::Pipe { has_data: true },
            Stdin::Pipe { has_data: false },
            Stdin::Other,
        ];
        for (line, expected) in [
            ("queue add q --delay 30 m", [Refused, Refused, Refused, Refused]),
            ("queue add q --key Acme Inc", [Refused, Warned, Warned, Accepted]),
            ("topic commit t --header to=Ada Lovelace", [Refused, Warned, Warned, Accepted]),
            ("queue add my queue", [Refused, Warned, Accepted, Accepted]),
            ("queue add q --key k {}", [Refused, Accepted, Accepted, Accepted]),
            ("topic commit t line", [Refused, Accepted, Accepted, Accepted]),
            ("queue add q --key k -", [Accepted, Accepted, Accepted, Accepted]),
        ] {
            let verdict = |stdin| match checked(line, stdin) {
                Ok(None) => Accepted,
                Ok(Some(_)) => Warned,
                Err(_) => Refused,
            };
            assert_eq!(inputs.map(verdict), expected, "{line}");
        }
    }

    #[test]
    fn broken_json_and_a_part_of_a_flag_are_refused_unless_lenient() {
        for (words, expected) in [
            ("{to:ada}", "not valid JSON"),
            ("{\"to\": 1}", "not valid JSON"),
            ("'{\"to\":1}'", "not valid JSON"),
            ("ok [{to:ada}]", "not valid JSON"),
            ("remind --delay 30 m", "would be appended as a record: if it belongs to --delay"),
            ("--delay 30 minutes remind", "--delay"),
            ("--delay=1h 30m remind", "--delay"),
            ("remind --dedupe k --dedupe-window 1 h", "--dedupe-window"),
            ("remind --header to=Ada Lovelace", "--header"),
            ("remind \u{2013}delay 30m", "two hyphens"),
            ("remind \u{2014}delay=30m", "two hyphens"),
            ("remind -", "stands alone"),
        ] {
            let line = format!("topic commit jobs {words}");
            let stop = checked(&line, Stdin::Other).expect_err(words);
            assert!(
                matches!(&stop, Stop::Error { line, .. } if line.contains(expected)),
                "{stop:?}"
            );
            assert_eq!(
                checked(&format!("{line} --lenient"), Stdin::UnreadFile).expect(words),
                None
            );
        }
    }

    #[test]
    fn a_timeout_before_the_subcommand_precedes_no_body() {
        for flags in ["--timeout 30s", "--json --timeout 30s"] {
            let line = format!("{flags} topic commit t a b c d");
            assert_eq!(checked(&line, Stdin::Other).expect(flags), None);
        }
        checked("topic commit t a --timeout 30 s", Stdin::Other).expect_err("a unit");
    }

    #[test]
    fn ordinary_bodies_are_accepted() {
        for words in [
            "a m 30m",
            "a b --delay 30",
            "--delay 30 a b",
            "m --delay 5",
            "--delay 5 1 2",
            "\u{2212}5",
            "{\"to\":1} [] [INFO] {name}",
        ] {
            let line = format!("topic commit jobs {words}");
            assert_eq!(checked(&line, Stdin::Other).expect(words), None);
        }
    }
}
