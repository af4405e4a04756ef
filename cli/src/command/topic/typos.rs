//! Warns about arguments of `ring topic commit` and `ring queue add` that were probably meant as
//! part of a flag, or as JSON.
//!
//! Every loose word is a record, so `--delay 30 m` appends the record `m`. Any text is a valid
//! record, so these are not errors.

use std::ffi::OsString;
use std::io;

use clap::ArgMatches;
use ring_cli_bulk::lines::{is_broken_json, is_json};
use rustix::fs::{FileType, SeekFrom, fstat, seek};
use rustix::io::ioctl_fionread;

use crate::flags::time::is_time_or_unit;

/// Returns a warning about the first suspicious body on a command line.
pub(crate) fn warning(all: &ArgMatches) -> Option<String> {
    warning_with(all, Stdin::inspect())
}

/// Returns a warning if an argument was meant as JSON, and is not valid.
pub(crate) fn json_warning(body: &OsString) -> Option<String> {
    is_broken_json(body.as_encoded_bytes()).then(|| {
        format!(
            "warning: {:?} is not valid JSON, and is stored as it is; in a shell, put JSON in \
             single quotes",
            body.to_string_lossy().chars().take(SHOWN_CHARS_MAX).collect::<String>()
        )
    })
}

fn warning_with(all: &ArgMatches, stdin: Stdin) -> Option<String> {
    let (command, verbs) = all.subcommand()?;
    let (verb, commit) = verbs.subcommand()?;
    let (effect, own_flags): (_, &[&str]) = match (command, verb) {
        ("topic", "commit") => ("appended as a record", &[]),
        ("queue", "add") => ("added as a job", &["key", "ref", "then"]),
        _ => return None,
    };
    if commit.get_flag("whole") {
        return None; // A body is then an error.
    }
    let bodies: Vec<&OsString> = commit.get_many("body")?.collect();
    let indices: Vec<usize> = commit.indices_of("body")?.collect();
    let follows = |flag: &str, index: usize| {
        commit.indices_of(flag).is_some_and(|mut values| values.any(|value| value + 1 == index))
    };
    let broken = bodies.iter().copied().find_map(json_warning);
    let stray = bodies.iter().zip(&indices).enumerate().find_map(|(position, (body, &index))| {
        let body = body.to_string_lossy();
        let flag = VALUED.iter().chain(own_flags).copied().find(|flag| follows(flag, index));
        let is_time = flag.is_some_and(|flag| TIMES.contains(&flag)) && is_time_or_unit(&body);
        // A shell loop leaves its input open beside a real body, so a pipe alone is no evidence.
        let drops_input = bodies.iter().all(|body| *body != "-")
            && match stdin {
                Stdin::UnreadFile => true,
                Stdin::Pipe { .. } if flag.is_some() => !body.starts_with(['{', '[', '"']),
                Stdin::Pipe { has_data } => {
                    has_data && command == "queue" && !is_json(body.as_bytes())
                }
                Stdin::Other => false,
            };
        let remedy = match flag {
            _ if has_typographic_dash(&body) => String::from("a flag begins with two hyphens, --"),
            // Bodies usually stand together, before or after the flags.
            Some(flag) if position > 0 || (is_time && bodies.len() > 1) => {
                format!("if it belongs to --{}, quote the whole value", flag.replace('_', "-"))
            }
            _ if drops_input => String::from(
                "quote a value that has a blank, or add </dev/null if this is intended",
            ),
            _ => return None,
        };
        let loss = if drops_input { ", and stdin is not read" } else { "" };
        Some(format!("warning: {body:?} is {effect}{loss}; {remedy}"))
    });
    stray.or(broken)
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

const SHOWN_CHARS_MAX: usize = 60;
/// The ids of the flags whose value may contain a blank.
const VALUED: [&str; 6] = ["at", "dedupe", "dedupe_window", "delay", "header", "timeout"];
const TIMES: [&str; 3] = ["dedupe_window", "delay", "timeout"];
/// The dashes that word processors and web pages substitute for hyphens.
const DASHES: [char; 5] = ['\u{2010}', '\u{2011}', '\u{2013}', '\u{2014}', '\u{2212}'];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args;

    fn warning_of(line: &str) -> Option<String> {
        warning_beside(&format!("topic commit jobs {line}"), Stdin::Other)
    }

    fn warning_beside(line: &str, stdin: Stdin) -> Option<String> {
        let words = format!("ring {line}");
        let all = args::matches(words.split(' ').map(OsString::from).collect()).expect(line);
        warning_with(&all, stdin)
    }

    #[test]
    fn a_word_that_turns_off_stdin_causes_a_warning() {
        let inputs =
            [Stdin::UnreadFile, Stdin::Pipe { has_data: true }, Stdin::Pipe { has_data: false }];
        for (line, expected) in [
            ("queue add q --delay 30 m", [true, true, true]),
            ("queue add q --key Acme Inc", [true, true, true]),
            ("topic commit t --header to=Ada Lovelace", [true, true, true]),
            ("queue add my queue", [true, true, false]),
            ("queue add q --key k {}", [true, false, false]),
            ("topic commit t line", [true, false, false]),
            ("queue add q --key k -", [false, false, false]),
        ] {
            let warns = |stdin| warning_beside(line, stdin).is_some_and(|it| it.contains("stdin"));
            assert_eq!(inputs.map(warns), expected, "{line}");
            assert_eq!(warning_beside(line, Stdin::Other), None, "{line}");
        }
    }

    #[test]
    fn broken_json_causes_a_warning() {
        for line in ["{to:ada}", "{\"to\": 1}", "'{\"to\":1}'", "ok [{to:ada}]"] {
            assert!(warning_of(line).is_some_and(|it| it.contains("not valid JSON")), "{line}");
        }
        assert_eq!(warning_of("{\"to\":1} [] [INFO] {name}"), None);
    }

    #[test]
    fn a_part_of_a_flag_causes_a_warning() {
        for (line, expected) in [
            ("remind --delay 30 m", "\"m\" is appended as a record; if it belongs to --delay"),
            ("--delay 30 minutes remind", "\"minutes\" is"),
            ("--delay=1h 30m remind", "\"30m\" is"),
            ("remind --dedupe k --dedupe-window 1 h", "--dedupe-window"),
            ("remind --header to=Ada Lovelace", "--header"),
            ("remind \u{2013}delay 30m", "two hyphens"),
            ("remind \u{2014}delay=30m", "two hyphens"),
        ] {
            let warning = warning_of(line);
            assert!(
                warning.as_ref().is_some_and(|it| it.contains(expected)),
                "{line}: {warning:?}"
            );
        }
    }

    #[test]
    fn ordinary_bodies_cause_no_warning() {
        for line in [
            "a m 30m",
            "a b --delay 30",
            "--delay 30 a b",
            "--delay 5 m",
            "--delay 5 1 2",
            "\u{2212}5",
        ] {
            assert_eq!(warning_of(line), None, "{line}");
        }
    }
}
