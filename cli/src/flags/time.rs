//! Times on the command line and in the configuration file.
//!
//! All flags share one syntax. They differ in their upper limit, and in whether zero and a number
//! without a unit are allowed. The library checks lower limits.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use libring::units::{above_zero, at_most, millis_of, parse_time};
pub(crate) use libring::units::{parse_duration, parse_wait};
use ring_core::shard::semaphore::command::LEASE_MAX;
use ring_core::shard::ttl::LIFE_MAX;

use crate::date::parse_iso_8601;

pub(crate) fn parse_lease(text: &str) -> Result<Duration, String> {
    above_zero(at_most(parse_time(text)?, LEASE_MAX)?)
}

pub(crate) fn parse_ttl(text: &str) -> Result<Duration, String> {
    above_zero(at_most(parse_time(text)?, Duration::from_nanos(LIFE_MAX))?)
}

/// Parses the age of a record. The unit is required: `--age 7`, meant as days but read as seconds,
/// would remove a week of records.
pub(crate) fn parse_age(text: &str) -> Result<Duration, String> {
    if text.trim().parse::<u64>().is_ok() {
        return Err(String::from("needs a unit, as in 0s, 90m, 12h or 7d"));
    }
    parse_time(text)
}

/// Parses a date and time in ISO 8601 format. The time zone is required, so that a local time is
/// not mistaken for UTC.
pub(crate) fn parse_date(text: &str) -> Result<SystemTime, &'static str> {
    let date = parse_iso_8601(&text.trim().to_ascii_uppercase().replacen(' ', "T", 1)).ok_or(
        "not a date with a time and a time zone, like 2030-01-31T08:00:00Z in UTC or \
         2030-01-31T09:00:00+01:00, which `date -Iseconds` prints",
    )?;
    if UNIX_EPOCH < date && date < UNIX_EPOCH + YEAR_1973 {
        return Err("is before 1973, so it was probably computed from a duration or in the wrong \
                    unit: correct it, or write 1970-01-01T00:00:00Z for \"at once\"");
    }
    if date < UNIX_EPOCH + YEAR_3000 { Ok(date) } else { Err("must be before the year 3000") }
}

/// Whether a word could be the rest of a time that contains a blank, as in `30 m` or `1h 30m`.
pub(crate) fn is_time_or_unit(word: &str) -> bool {
    let unit = word.to_ascii_lowercase();
    millis_of(&unit).is_some() || matches!(&*unit, "week" | "weeks") || parse_age(word).is_ok()
}

/// A whole number of seconds, which may be zero.
pub(crate) fn parse_seconds(text: &str) -> Result<u64, String> {
    let time = parse_wait(text)?;
    match time.subsec_nanos() {
        0 => Ok(time.as_secs()),
        _ => Err(String::from("must be a whole number of seconds")),
    }
}

pub(crate) fn parse_seconds_above_zero(text: &str) -> Result<u64, String> {
    parse_duration(text).and_then(|_| parse_seconds(text))
}

const DAY: u64 = 86_400;
/// The time from 1970 to 1973.
const YEAR_1973: Duration = Duration::from_secs(1096 * DAY);
/// The time from 1970 to 3000. The library refuses later dates.
const YEAR_3000: Duration = Duration::from_secs(376_200 * DAY);

#[cfg(test)]
mod tests {
    use clap::{Command, CommandFactory};

    use super::*;
    use crate::args::Cli;

    #[test]
    fn a_time_is_seconds_or_numbers_with_units() {
        for (text, millis) in [
            ("500ms", 500),
            ("3", 3_000),
            ("+3s", 3_000),
            ("2m", 120_000),
            ("5min", 300_000),
            ("1 hour 30 seconds", 3_630_000),
            ("1h30m", 5_400_000),
            (" 1 d 1ms ", 86_400_001),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for wrong in ["", "s", "0", "0h", "-1", "1.5h", "1h30", "5M", "1w", "9999999999999999999d"]
        {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
        assert!(parse_duration("0.5s").is_err_and(|problem| problem.starts_with("fractions")));
    }

    #[test]
    fn a_date_needs_a_time_zone_and_may_have_any() {
        let expected = UNIX_EPOCH + Duration::from_secs(1_896_076_800);
        for text in [
            "2030-01-31T08:00:00Z",
            "2030-01-31t08:00:00z ",
            "2030-01-31T09:00:00+01:00",
            "2030-01-31 13:45:00+05:45",
            "2030-01-31 09:00:00+01",
            "2030-01-31 09:00:00 +0100",
            "2030-01-31T08:00Z",
            "2030-01-30T22:00:00.000-1000",
        ] {
            assert_eq!(parse_date(text), Ok(expected), "{text}");
        }
        for text in ["2030-01-31", "2030-01-31T08:00:00", "2030-01-31T08:00:00+01:60", "+01:00"] {
            assert!(parse_date(text).is_err_and(|problem| problem.contains("time zone")), "{text}");
        }
        assert!(parse_date("2999-12-31T23:59:59Z").is_ok());
        assert_eq!(parse_date("3000-01-01T00:00:00Z"), Err("must be before the year 3000"));
    }

    #[test]
    fn the_only_date_before_1973_is_the_epoch() {
        for text in ["1970-01-01T01:00:00Z", "1970-01-22T22:41:16Z", "1972-12-31T23:59:59Z"] {
            assert!(parse_date(text).is_err_and(|problem| problem.contains("1973")), "{text}");
        }
        assert_eq!(parse_date("1970-01-01T00:00:00Z"), Ok(UNIX_EPOCH));
        assert!(parse_date("1973-01-01T00:00:00Z").is_ok());
    }

    #[test]
    fn each_kind_of_time_has_its_limits() {
        assert!(parse_lease("24h").is_ok() && parse_ttl("3650d").is_ok());
        assert_eq!(parse_lease("24h1ms"), Err("must be at most 1d".into()));
        assert_eq!(parse_ttl("3651d"), Err("must be at most 3650d".into()));
        assert_eq!([parse_wait("0m"), parse_age("0s")], [Ok(Duration::ZERO), Ok(Duration::ZERO)]);
        assert!(parse_age("7").is_err() && parse_age("0").is_err());
        assert!(parse_seconds("1500ms").is_err() && parse_seconds_above_zero("0").is_err());
        assert!(parse_seconds(&u64::MAX.to_string()).is_err());
    }

    #[test]
    fn every_flag_with_a_time_takes_hours_and_days() {
        fn check(command: &Command) -> usize {
            let has_time = |arg: &&clap::Arg| {
                arg.get_value_names().is_some_and(|names| names.iter().any(|name| name == "TIME"))
            };
            let mut flags = 0;
            for arg in command.get_arguments().filter(has_time) {
                let alone = clap::Arg::new("time").value_parser(arg.get_value_parser().clone());
                let alone = Command::new("ring").arg(alone);
                let takes = |time| alone.clone().try_get_matches_from(["ring", time]).is_ok();
                let name = arg.get_id();
                assert!(takes("2h") && takes("1d"), "{} {name}", command.get_name());
                assert_eq!(takes("7d"), name != "lease", "{} {name}", command.get_name());
                flags += 1;
            }
            flags + command.get_subcommands().map(check).sum::<usize>()
        }
        assert!(check(&Cli::command()) >= 20);
    }
}
