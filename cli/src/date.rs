//! Formats dates in the form of RFC 3339, and parses those of ISO 8601.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::Offset;

/// Formats a time in UTC, truncated to `digits` digits after the seconds. It clamps the time to the
/// years 1970 to 9999.
pub(crate) fn format_date(time: SystemTime, digits: usize) -> String {
    let date = EPOCH.saturating_add(time.duration_since(UNIX_EPOCH).unwrap_or_default());
    format!("{date:.digits$}Z")
}

/// Parses a date of 1970 or later with a time and an offset from UTC, in upper case.
pub(crate) fn parse_iso_8601(text: &str) -> Option<SystemTime> {
    // Git, Ruby and BigQuery print a blank before the zone.
    let text = match text.rsplit_once(' ') {
        Some((local, "UTC" | "GMT")) => format!("{local}Z"),
        Some((local, zone)) if zone.starts_with(['+', '-', 'Z']) => format!("{local}{zone}"),
        _ => text.to_owned(),
    };
    let text = normalize(&text).unwrap_or(text);
    // A named zone could contradict the offset.
    let pieces = Pieces::parse(&text).ok().filter(|it| it.time_zone_annotation().is_none())?;
    let local = pieces.date().to_datetime(pieces.time()?).duration_since(EPOCH);
    let offset = pieces.to_numeric_offset()?.duration_since(Offset::UTC);
    let date = UNIX_EPOCH + Duration::try_from(local - offset).unwrap_or_default();
    (!local.is_negative() && offset.as_hours().abs() < 24).then_some(date)
}

/// Rewrites the released spellings, some of which `jiff` would not parse: a fraction of any length,
/// and a second time zone, which is ignored. Returns `None` for any other text.
fn normalize(text: &str) -> Option<String> {
    let (local, zone) = match text.strip_suffix('Z') {
        Some(local) => (local, "+0000"),
        None => text.split_at(text.rfind(['+', '-'])?),
    };
    let (seconds, rest) = local.split_at_checked("2030-01-31T08:00:00".len())?;
    let fraction = match rest.strip_prefix('.') {
        Some(it) => it.split_once('+').filter(|(_, zone)| zone.len() == 4).map_or(it, |it| it.0),
        None => (rest.is_empty() || (rest.starts_with('Z') && rest.len() <= 5)).then_some("")?,
    };
    let text = format!("{seconds}.{fraction:0<9.9}{}", zone.replacen(':', "", 1));
    let shape = text.replace(|c: char| c.is_ascii_digit(), "0");
    let has_shape = matches!(shape.strip_prefix(LOCAL_SHAPE), Some("+0000" | "-0000"));
    (has_shape && fraction.bytes().all(|byte| byte.is_ascii_digit())).then_some(text)
}

const LOCAL_SHAPE: &str = "0000-00-00T00:00:00.000000000";
/// A civil date, because a `jiff::Timestamp` does not reach the last day of 9999.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64, nanos: u32) -> SystemTime {
        UNIX_EPOCH + Duration::new(seconds, nanos)
    }

    #[test]
    fn a_date_is_printed_in_utc_with_a_fixed_number_of_digits() {
        for (time, digits, expected) in [
            (at(EIGHT, 999_999_999), 0, "2030-01-31T08:00:00Z"),
            (at(EIGHT, 999_999_999), 3, "2030-01-31T08:00:00.999Z"),
            (at(EIGHT, 1_999), 6, "2030-01-31T08:00:00.000001Z"),
            (at(0, 0), 3, "1970-01-01T00:00:00.000Z"),
            (UNIX_EPOCH - Duration::from_secs(1), 6, "1970-01-01T00:00:00.000000Z"),
            (at(END_OF_9999, 0), 0, "9999-12-31T23:59:59Z"),
            (at(u64::MAX / 1000, 0), 0, "9999-12-31T23:59:59Z"),
        ] {
            assert_eq!(format_date(time, digits), expected);
        }
    }

    #[test]
    fn every_released_spelling_of_a_date_is_parsed() {
        for (text, expected) in [
            ("2030-01-31T08:00:00-00:00", at(EIGHT, 0)),
            ("2030-02-01T07:59:00+2359", at(EIGHT, 0)),
            ("2030-01-31T09:00:00+0:100", at(EIGHT, 0)),
            ("2030-01-31T08:00:00.Z", at(EIGHT, 0)),
            ("2030-01-31T07:00:00.5-01:00", at(EIGHT, 500_000_000)),
            ("2030-01-31T08:00:00.1234567899Z", at(EIGHT, 123_456_789)),
            ("2030-01-31T07:59:60Z", at(EIGHT - 1, 0)),
            ("2030-01-31T09:00:00Z+01:00", at(EIGHT, 0)),
            ("2030-01-31T08:00:00.0+0100Z", at(EIGHT, 0)),
            ("1970-01-01T00:00:00+01:00", at(0, 0)),
            ("9999-12-31T23:59:59Z", at(END_OF_9999, 0)),
        ] {
            assert_eq!(parse_iso_8601(text), Some(expected), "{text}");
        }
    }

    #[test]
    fn the_spellings_of_other_programs_are_parsed() {
        for (text, expected) in [
            ("2030-01-31T08:00Z", at(EIGHT, 0)),
            ("2030-01-31T09:00+01:00", at(EIGHT, 0)),
            ("2030-01-31T09:00:00+01", at(EIGHT, 0)),
            ("2030-01-31T03:00:00.25-05", at(EIGHT, 250_000_000)),
            ("2030-01-31T09:00:00+01:00:00", at(EIGHT, 0)),
            ("2030-01-31T09:00:00 +0100", at(EIGHT, 0)),
            ("2030-01-31T08:00:00 UTC", at(EIGHT, 0)),
            ("2030-01-31T08:00:00,5Z", at(EIGHT, 500_000_000)),
            ("20300131T080000.000Z", at(EIGHT, 0)),
        ] {
            assert_eq!(parse_iso_8601(text), Some(expected), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_impossible_dates_are_rejected() {
        for text in [
            "2030-01-31T08:00",
            "2030-01-31T08:00:00 CST",
            "2030-01-31T08:00:00 UTC+1",
            "2030-01-31T08:00:00+01 UTC",
            "2030-01-31T08:00:00.123456789XZ",
            "2030-01-31T08:00:00+24:00",
            "2030-01-31T08:00:00+01:00[CET]",
            "2030-01-31T24:00:00Z",
            "2030-02-29T08:00:00Z",
            "1969-12-31T23:59:59-01:00",
        ] {
            assert_eq!(parse_iso_8601(text), None, "{text}");
        }
    }

    /// 2030-01-31T08:00:00Z.
    const EIGHT: u64 = 1_896_076_800;
    const END_OF_9999: u64 = 253_402_300_799;
}
