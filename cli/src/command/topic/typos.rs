//! Warns about arguments of `ring topic commit` and `ring queue add` that were probably meant as
//! part of a flag.
//!
//! Every loose word is a record, so `--delay 30 m` appends the record `m`. Any text is a valid
//! record, so these are not errors.

use std::ffi::OsString;

use clap::ArgMatches;

use crate::flags::time::is_time_or_unit;

/// Returns a warning about the first suspicious body on a command line.
pub(crate) fn warning(all: &ArgMatches) -> Option<String> {
    let (command, verbs) = all.subcommand()?;
    let (verb, commit) = verbs.subcommand()?;
    let (effect, own_flag) = match (command, verb) {
        ("topic", "commit") => ("appended as a record", None),
        ("queue", "add") => ("added as a job", Some("key")),
        _ => return None,
    };
    let bodies: Vec<&OsString> = commit.get_many("body")?.collect();
    let indices: Vec<usize> = commit.indices_of("body")?.collect();
    let follows = |flag: &str, index: usize| {
        commit.indices_of(flag).is_some_and(|mut values| values.any(|value| value + 1 == index))
    };
    bodies.iter().zip(&indices).enumerate().find_map(|(position, (body, &index))| {
        let body = body.to_string_lossy();
        let flag = VALUED.into_iter().chain(own_flag).find(|flag| follows(flag, index));
        let is_time = flag.is_some_and(|flag| TIMES.contains(&flag)) && is_time_or_unit(&body);
        let remedy = match flag {
            _ if has_typographic_dash(&body) => String::from("a flag begins with two hyphens, --"),
            // Bodies usually stand together, before or after the flags.
            Some(flag) if position > 0 || (is_time && bodies.len() > 1) => {
                format!("if it belongs to --{}, quote the whole value", flag.replace('_', "-"))
            }
            _ => return None,
        };
        Some(format!("warning: {body:?} is {effect}; {remedy}"))
    })
}

fn has_typographic_dash(word: &str) -> bool {
    let name = word.trim_start_matches(|c| c == '-' || DASHES.contains(&c));
    word[..word.len() - name.len()].contains(DASHES)
        && name.starts_with(|c: char| c.is_ascii_lowercase())
        && !name.contains(' ')
}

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
        let words = format!("ring topic commit jobs {line}");
        let all = args::matches(words.split(' ').map(OsString::from).collect()).expect(line);
        warning(&all)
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
