//! The syntax of times, sizes and limits in configuration files and in the flags of the command.
//! Public only for the command.

use std::time::Duration;

use ring_core::config::{Limit, Unit};

/// Parses a positive duration of at most a century. The library may enforce a lower maximum.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    above_zero(parse_wait(text)?)
}

/// A time to wait, which may be zero.
pub fn parse_wait(text: &str) -> Result<Duration, String> {
    at_most(parse_time(text)?, TIME_MAX)
}

/// Parses a bare number of seconds, or a sequence of whole numbers with units, such as `1h30m`.
pub fn parse_time(text: &str) -> Result<Duration, String> {
    let mut rest = text.trim();
    if let Ok(seconds) = rest.parse() {
        return Ok(Duration::from_secs(seconds));
    }
    rest = rest.strip_prefix('+').unwrap_or(rest);
    let mut millis = 0_u64;
    loop {
        let (number, after) = split_while(rest, |c| c.is_ascii_digit());
        let (unit, after) = split_while(after.trim_start(), char::is_alphabetic);
        if unit.is_empty() && after.starts_with('.') {
            return Err(String::from("fractions are not allowed: write 1500ms instead of 1.5s"));
        }
        if number.is_empty() || unit.is_empty() {
            return Err(String::from("not a time like 500ms, 10s, 2m, 1h30m or 7d"));
        }
        let factor = millis_of(unit).ok_or("the unit must be ms, s, m, h or d")?;
        let part = number.parse::<u64>().ok().and_then(|number| number.checked_mul(factor));
        millis = part.and_then(|part| millis.checked_add(part)).ok_or("the number is too large")?;
        rest = after.trim_start();
        if rest.is_empty() {
            return Ok(Duration::from_millis(millis));
        }
    }
}

/// The length of a unit in milliseconds.
pub fn millis_of(unit: &str) -> Option<u64> {
    match unit {
        "ms" | "msec" | "millisecond" | "milliseconds" => Some(1),
        "s" | "sec" | "secs" | "second" | "seconds" => Some(1_000),
        "m" | "min" | "mins" | "minute" | "minutes" => Some(60_000),
        "h" | "hr" | "hrs" | "hour" | "hours" => Some(3_600_000),
        "d" | "day" | "days" => Some(DAY * 1_000),
        _ => None,
    }
}

fn split_while(text: &str, matches: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !matches(c)).unwrap_or(text.len()))
}

/// Rejects a time of zero.
pub fn above_zero(time: Duration) -> Result<Duration, String> {
    if time.is_zero() { Err(String::from("must be greater than zero")) } else { Ok(time) }
}

/// Rejects a time above `max`, a whole number of days.
pub fn at_most(time: Duration, max: Duration) -> Result<Duration, String> {
    if time <= max { Ok(time) } else { Err(format!("must be at most {}d", max.as_secs() / DAY)) }
}

/// Parses a number of bytes.
pub fn parse_size(text: &str) -> Result<u64, &'static str> {
    let units = [("", 1), ("B", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30)];
    scaled(text, &units).ok_or("not a size like 4096, 64KiB, 10MiB or 2GiB")
}

fn scaled(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    units.iter().find_map(|&(unit, factor)| {
        text.strip_suffix(unit)?.trim_end().parse::<u64>().ok()?.checked_mul(factor)
    })
}

/// Parses a value of a limit, and checks its range.
pub fn parse_limit(limit: &Limit, text: &str) -> Result<u64, String> {
    let text = text.trim();
    let value = match limit.unit {
        Unit::Count => text.parse().map_err(|_| String::from("not a whole number")),
        Unit::Bytes => parse_size(text).map_err(String::from),
        Unit::Nanos => {
            parse_wait(text).map(|time| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
        }
    };
    match value {
        Ok(value) if (limit.min..=limit.max).contains(&value) => Ok(value),
        Ok(_) => Err(format!("out of range; {}", limit.allowed())),
        Err(problem) => Err(format!("{problem}; {}", limit.allowed())),
    }
}

const DAY: u64 = 86_400;
/// The longest duration, a century. Adding it to a clock reading cannot overflow.
pub(super) const TIME_MAX: Duration = Duration::from_secs(36_500 * DAY);
