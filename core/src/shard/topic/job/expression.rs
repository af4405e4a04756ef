//! What libring adds to a calendar's reading of a cron expression: ranges that wrap, the end of a
//! step over weekdays, and warnings. Malformed text passes through, so that the calendar reports
//! it. `docs/reference/cron.md` describes the dialect.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// Rewrites what calendars read differently. A range that wraps, such as `22-2`, becomes a list,
/// and the weekdays `1/2` become `1-7/2`. Returns `None` if there is neither.
#[must_use]
pub fn normalize(expression: &str) -> Option<String> {
    let mut is_changed = false;
    let mut texts = Vec::new();
    for (field, text) in fields(expression) {
        let list = text.trim_start_matches('+');
        let items = list.split(',').map(|item| {
            let values = field.unwrap_range(item).or_else(|| field.close_step(item));
            is_changed |= values.is_some();
            values.unwrap_or_else(|| item.into())
        });
        texts.push(
            String::from(&text[..text.len() - list.len()]) + &items.collect::<Vec<_>>().join(","),
        );
    }
    is_changed.then(|| texts.join(" "))
}

/// Whether the second, the minute or the hour has a step.
#[must_use]
pub fn has_step_in_time(expression: &str) -> bool {
    fields(expression).iter().rev().skip(DATE_FIELDS).any(|(_, text)| text.contains('/'))
}

/// Describes a step that is longer than its range, or a weekday that Quartz numbers otherwise.
#[must_use]
pub fn mistake(expression: &str) -> Option<String> {
    let [.., (_, day), _, (_, weekday)] = fields(expression)[..] else { return None };
    let is_number = |item: &str| item.starts_with(|c| matches!(c, '1'..='7'));
    if day == "?" && weekday.split(',').any(is_number) {
        return Some(
            "weekday 1 is Monday, and not Sunday as in Quartz: write names such as MON".into(),
        );
    }
    describe_step(expression, "only one value", |_, step, width| step > width)
}

/// Describes why a valid expression probably does not mean what its author intended.
#[must_use]
pub fn doubt(expression: &str) -> Option<String> {
    let fields = fields(expression);
    let [.., (_, day), _, (_, weekday)] = fields[..] else { return None };
    let is_either =
        ![day, weekday].iter().any(|it| matches!(*it, "*" | "?") || it.starts_with('+'));
    if is_either && (day.starts_with("*/") || weekday.starts_with("*/")) {
        return Some(
            "either the day or the weekday suffices: to require both, put + before the weekday"
                .into(),
        );
    }
    describe_step(expression, "at most two values", |range, step, width| {
        !range.contains('-') && step < width && step > width.div_ceil(2)
    })
}

/// Describes the first step that `is_meant` selects by its range, its size and the range's width.
fn describe_step(
    expression: &str,
    matches: &str,
    is_meant: fn(&str, usize, usize) -> bool,
) -> Option<String> {
    fields(expression).iter().find_map(|(field, text)| {
        text.split(',').find_map(|item| {
            let (range, step) = item.split_once('/')?;
            is_meant(range, step.parse().ok()?, field.width(range)).then(|| {
                format!(
                    "{item} matches {matches} of the {}, because a step does not continue beyond \
                     its range: for a fixed interval, use `every`",
                    field.name
                )
            })
        })
    })
}

/// Pairs each field with its text. The result is empty unless there are five or six.
fn fields(expression: &str) -> Vec<(&'static Field, &str)> {
    let texts = expression.split_whitespace();
    match texts.clone().count() {
        count @ (5 | 6) => FIELDS[FIELDS.len() - count..].iter().zip(texts).collect(),
        _ => Vec::new(),
    }
}

struct Field {
    name: &'static str,
    min: usize,
    max: usize,
    /// The number of distinct values. Sunday has two numbers.
    period: usize,
    names: &'static [&'static str],
}

impl Field {
    fn unwrap_range(&self, item: &str) -> Option<String> {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let step = step.parse().ok().filter(|step| *step > 0)?;
        let (first, last) = self.range(range).filter(|(first, last)| first > last)?;
        let values = (first..=last + self.period).step_by(step);
        let values = values.map(|value| ((value - self.min) % self.period + self.min).to_string());
        Some(values.collect::<Vec<_>>().join(","))
    }

    /// Gives a step from a value its end, in the field whose last number repeats its first.
    fn close_step(&self, item: &str) -> Option<String> {
        let (start, step) = item.split_once('/').filter(|_| self.min + self.period == self.max)?;
        self.value(start).map(|_| format!("{start}-{}/{step}", self.max))
    }

    fn width(&self, range: &str) -> usize {
        match self.range(range) {
            Some((first, last)) if first <= last => last - first + 1,
            Some((first, last)) => last + self.period - first + 1,
            None => self.period,
        }
    }

    fn range(&self, text: &str) -> Option<(usize, usize)> {
        let (start, end) = text.split_once('-')?;
        let first = self.value(start)?;
        let last = self.value(end)?;
        // Every release reads `FRI-SUN` as `5-7`.
        let ends_week = end.eq_ignore_ascii_case("SUN") && !start.eq_ignore_ascii_case("SUN");
        Some((first, if ends_week { self.max } else { last }))
    }

    fn value(&self, text: &str) -> Option<usize> {
        let named = self.names.iter().position(|name| name.eq_ignore_ascii_case(text));
        let value = named.map(|index| index + self.min).or(text.parse().ok())?;
        (self.min..=self.max).contains(&value).then_some(value)
    }
}

const DATE_FIELDS: usize = 3;
const FIELDS: &[Field] = &[
    Field { name: "second", min: 0, max: 59, period: 60, names: &[] },
    Field { name: "minute", min: 0, max: 59, period: 60, names: &[] },
    Field { name: "hour", min: 0, max: 23, period: 24, names: &[] },
    Field { name: "day", min: 1, max: 31, period: 31, names: &[] },
    Field { name: "month", min: 1, max: 12, period: 12, names: &MONTHS },
    Field { name: "weekday", min: 0, max: 7, period: 7, names: &WEEKDAYS },
];
const MONTHS: [&str; 12] =
    ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_range_wraps_in_every_field() {
        for (expression, expected) in [
            ("59-0 50-10/10 22-2,12 * * *", "59,0 50,0,10 22,23,0,1,2,12 * * *"),
            ("0 0 30-2 nov-Feb +FRI-MON", "0 0 30,31,1,2 11,12,1,2 +5,6,0,1"),
            ("0 0 * * SAT-WED/2,7-1,6-0", "0 0 * * 6,1,3,0,1,6,0"),
        ] {
            assert_eq!(normalize(expression).as_deref(), Some(expected));
        }
        for malformed in ["0 24-2 * * *", "0 22-2/0 * * *", "0 0 5-0 * *", "22-2", "é-1 - * * +"] {
            assert_eq!(normalize(malformed), None, "{malformed}");
        }
    }

    #[test]
    fn only_a_range_that_wraps_is_replaced() {
        let wraps = |weekday| normalize(&format!("0 9-17 * * {weekday}")).is_some();
        let found = ["FRI-SUN", "SUN-SUN", "5-7", "FRI-MON", "5-0"].map(wraps);
        assert_eq!(found, [false, false, false, true, true]);
    }

    #[test]
    fn misleading_expressions_are_described() {
        for (expression, part) in [
            ("*/90 * * * *", "one value of the minute"),
            ("0 15/120 * * * *", "one value of the minute"),
            ("*/300 * * * * *", "one value of the second"),
            ("0 */48 * * *", "one value of the hour"),
            ("0 1,9-17/15 * * *", "9-17/15 matches only one"),
            ("0 0 * * MON/14", "one value of the weekday"),
            ("0 0 12 ? * 2", "Quartz"),
        ] {
            assert!(mistake(expression).is_some_and(|it| it.contains(part)), "{expression}");
        }
        for (expression, part) in [
            ("*/45 * * * *", "two values of the minute"),
            ("0 0 */30 * *", "two values of the day"),
            ("0 0 */2 * MON", "put +"),
        ] {
            assert!(doubt(expression).is_some_and(|it| it.contains(part)), "{expression}");
        }
        for expression in [
            "*/60 */24 * */12 *",
            "*/30 22-2/2 */2 * *",
            "0 0 12 ? * MON#2",
            "0 0 */2 * +1",
            "@daily",
        ] {
            assert_eq!(doubt(expression).or(mistake(expression)), None, "{expression}");
        }
    }
}
