//! Fixes the meaning of every form of expression. Schedules store their text, so a change here
//! moves the schedules of users. If an upgrade of the calendar fails these tests, make `normalize`
//! restore the old meaning.

use jiff::civil::DateTime;
use ring_core::ordered::OrdSet;

use super::*;

/// A field, and a period in which each of its values occurs.
struct Field {
    /// An expression, in which `_` stands for the field.
    expression: &'static str,
    min: i8,
    max: i8,
    names: &'static str,
    period_ms: u64,
    value_of: fn(DateTime) -> i8,
}

impl Field {
    /// The values that a text selects, or `None` if it is refused.
    fn values(&self, text: &str) -> Option<OrdSet<i8>> {
        let all = occurrences(&self.expression.replace('_', text), self.period_ms)?;
        Some(all.into_iter().map(self.value_of).collect())
    }

    /// The reference model: every `step`th value from `first` to `last`, across the field's end.
    fn model(&self, first: i8, last: i8, step: usize) -> OrdSet<i8> {
        let top = if self.max == SUNDAY { SUNDAY - 1 } else { self.max };
        let values: Vec<i8> = match first <= last {
            true => (first..=last).collect(),
            false => (first..=top).chain(self.min..=last).collect(),
        };
        values.into_iter().step_by(step).map(|it| if it > top { self.min } else { it }).collect()
    }

    fn check(&self, text: &str, expected: OrdSet<i8>) {
        assert_eq!(self.values(text), Some(expected), "{text} in {}", self.expression);
    }

    /// Every weekday and month, and the edges and the middle of a longer field.
    fn samples(&self) -> Vec<i8> {
        match self.names.is_empty() {
            true => vec![self.min, self.min + 1, self.max / 2, self.max - 1, self.max],
            false => (self.min..=self.max).collect(),
        }
    }
}

/// The occurrences in UTC within a time from the start of 2026, or `None` for a refusal.
fn occurrences(expression: &str, time_ms: u64) -> Option<Vec<DateTime>> {
    let (mut after, mut all) = (Moment::at(YEAR_2026_MS - 1000), Vec::new());
    loop {
        after = Zones::Bundled.next(expression, "UTC", after).ok()?;
        if after.ms >= YEAR_2026_MS + time_ms {
            return Some(all);
        }
        let time = Timestamp::from_millisecond(after.ms.try_into().unwrap()).unwrap();
        all.push(Offset::UTC.to_datetime(time));
    }
}

#[test]
fn values_ranges_and_steps_select_what_the_model_does() {
    for field in &FIELDS {
        field.check("*", field.model(field.min, field.max, 1));
        for step in [1, 2, 3, 5, 7] {
            for start in ["*", ""] {
                field.check(&format!("{start}/{step}"), field.model(field.min, field.max, step));
            }
            for first in field.samples() {
                field.check(&format!("{first}/{step}"), field.model(first, field.max, step));
                for last in field.samples() {
                    field.check(&format!("{first}-{last}/{step}"), field.model(first, last, step));
                }
            }
        }
        for first in field.samples() {
            field.check(&first.to_string(), field.model(first, first, 1));
            field.check(&format!("{first:02}"), field.model(first, first, 1));
            for last in field.samples() {
                field.check(&format!("{first}-{last}"), field.model(first, last, 1));
                let both = &field.model(first, first, 1) | &field.model(last, field.max, 2);
                field.check(&format!("{first},{last}/2"), both);
            }
        }
    }
}

#[test]
fn a_name_means_its_number() {
    for field in &FIELDS {
        let named = || field.names.split_whitespace().zip(field.min..);
        for (name, first) in named() {
            field.check(&name.to_lowercase(), field.model(first, first, 1));
            field.check(&format!("{name}/2"), field.model(first, field.max, 2));
            for (end, last) in named() {
                field.check(&format!("{name}-{end}"), field.model(first, last, 1));
                field.check(&format!("{name}-{end}/2"), field.model(first, last, 2));
            }
        }
    }
}

#[test]
fn malformed_fields_are_refused() {
    for field in &FIELDS {
        let (below, above) = (field.min - 1, field.max + 1);
        let beyond = format!("{below} {above} {above}/2 1-{above} {above}-1");
        for text in beyond.split(' ').chain("1, ,1 1,,2 1- 1/ */0 1/0 1/2/3 1-2-3 *-2 H".split(' '))
        {
            assert_eq!(field.values(text), None, "{text} in {}", field.expression);
        }
    }
}

/// January begins on a Thursday and ends on a Saturday. February begins on a Sunday.
#[test]
fn days_and_weekdays_select_these_dates_of_january_and_february() {
    for (day, weekday, expected) in [
        ("L", "*", "31 | 28"),
        ("LW", "*", "30 | 27"),
        ("L,LW", "*", "30 31 | 27 28"),
        ("1,L", "?", "1 31 | 1 28"),
        ("1W", "*", "1 | 2"),
        ("3W", "*", "2 | 3"),
        ("4W,15W", "*", "5 15 | 4 16"),
        ("28W", "*", "28 | 27"),
        ("31W", "*", "30 |"),
        ("30", "*", "30 |"),
        ("?", "MON#1", "5 | 2"),
        ("*", "0#2,7#3", "11 18 | 8 15"),
        ("*", "FRI#5", "30 |"),
        ("*", "1-2#2", "12 13 | 9 10"),
        ("*", "5L", "30 | 27"),
        ("*", "FRIL,SUN#L", "25 30 | 22 27"),
        ("*", "7L", "25 | 22"),
        ("*", "5-6L", "30 31 | 27 28"),
        ("*", "SAT-SUN#L", "25 31 | 22 28"),
        ("*", "5/2#1", "2 4 | 1 6"),
        ("*", "5/2#L", "25 30 | 22 27"),
        ("*", "FRI/2L", "25 30 | 22 27"),
        ("6", "MON", "5 6 12 19 26 | 2 6 9 16 23"),
        ("*/15", "MON#1", "1 5 16 31 | 1 2 16"),
        ("L", "1#1", "5 31 | 2 28"),
        ("1", "*/7", "1 4 11 18 25 | 1 8 15 22"),
        ("*,1", "MON#1", "5 | 2"),
        ("2", "*,MON", "2 | 2"),
        ("13", "+FRI", "| 13"),
        ("1-7", "+5/2", "2 4 | 1 6"),
        ("1-7", "+SAT-MON", "3 4 5 | 1 2 7"),
        ("L", "+SAT", "31 | 28"),
        ("L-2", "*", "refused"),
        ("W", "*", "refused"),
        ("15W5", "*", "refused"),
        ("1#1", "*", "refused"),
        ("*", "L", "refused"),
        ("*", "1W", "refused"),
        ("*", "1#0", "refused"),
        ("*", "1#6", "refused"),
        ("*", "5#2L", "refused"),
        ("*", "FRI-MON#1", "refused"),
        ("*", "MONDAY", "refused"),
        ("*", "*/FRI", "refused"),
        ("*", "JAN", "refused"),
        ("*", "+", "refused"),
    ] {
        let found = occurrences(&format!("0 0 {day} * {weekday}"), 59 * DAY_MS).map(|all| {
            let days = |month| all.iter().filter(move |it| it.month() == month);
            let [january, february] =
                [1, 2].map(|month| days(month).map(|it| it.day().to_string()));
            january.chain(["|".into()]).chain(february).collect::<Vec<_>>().join(" ")
        });
        assert_eq!(found.as_deref().unwrap_or("refused"), expected, "{day} {weekday}");
    }
}

const YEAR_2026_MS: u64 = 1_767_225_600_000;
const DAY_MS: u64 = 86_400_000;
/// Sunday's second number.
const SUNDAY: i8 = 7;
const MONTHS: &str = "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC";

const fn field(
    expression: &'static str,
    (min, max): (i8, i8),
    names: &'static str,
    period_ms: u64,
    value_of: fn(DateTime) -> i8,
) -> Field {
    Field { expression, min, max, names, period_ms, value_of }
}

const FIELDS: [Field; 6] = [
    field("_ * * * * *", (0, 59), "", 60_000, DateTime::second),
    field("_ * * * *", (0, 59), "", 3_600_000, DateTime::minute),
    field("0 _ * * *", (0, 23), "", DAY_MS, DateTime::hour),
    field("0 0 _ * *", (1, 31), "", 31 * DAY_MS, DateTime::day),
    field("0 0 1 _ *", (1, 12), MONTHS, 365 * DAY_MS, DateTime::month),
    field("0 0 * * _", (0, SUNDAY), "SUN MON TUE WED THU FRI SAT", 7 * DAY_MS, |time| {
        time.weekday().to_sunday_zero_offset()
    }),
];
