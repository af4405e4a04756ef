//! Output formatting: stdout, tables, and numbers with units.

pub(crate) mod events;
pub(crate) mod feed;
pub(crate) mod report;

use std::io::{self, ErrorKind, Write};
use std::time::{Duration, UNIX_EPOCH};

use comfy_table::{ContentArrangement, Table, presets};
use libring::{ClaimToken, Refused, is_hidden};
use ring_cli_bulk::escape::{escape, escape_lines, json_text};
use serde_json::Value;

use crate::date::format_date;
use crate::exit::Stop;

pub(crate) use libring::text::{bytes, count, show, span};
pub(crate) use ring_cli_bulk::escape::{hex, put_bytes, show_value};

/// Writes bytes to stdout and flushes them.
pub(crate) fn write(bytes: &[u8]) -> Result<(), Stop> {
    let mut stdout = io::stdout().lock();
    done(stdout.write_all(bytes).and_then(|()| stdout.flush()))
}

/// Writes one line to stdout.
pub(crate) fn line(text: impl AsRef<str>) -> Result<(), Stop> {
    write(format!("{}\n", text.as_ref()).as_bytes())
}

/// One JSON value on one line.
pub(crate) fn json(value: &Value) -> Result<(), Stop> {
    line(json_text(value))
}

/// Prints a result as JSON or as text.
pub(crate) fn emit(
    is_json: bool,
    text: impl FnOnce() -> String,
    value: impl FnOnce() -> Value,
) -> Result<(), Stop> {
    if is_json { json(&value()) } else { line(escape_lines(&text())) }
}

/// Converts the result of a write to stdout into the command's result.
pub(crate) fn done(result: io::Result<()>) -> Result<(), Stop> {
    match result {
        Ok(()) => Ok(()),
        Err(e) if e.kind() == ErrorKind::BrokenPipe => Err(Stop::Unread),
        Err(e) => Err(Stop::io("stdout", &e)),
    }
}

/// Formats a table without borders or colour, in aligned columns that `awk` can split.
pub(crate) fn table(head: &[&str], rows: Vec<Vec<String>>) -> String {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled)
        .set_header(head.to_vec())
        .add_rows(rows.iter().map(|row| row.iter().map(|cell| escape(cell)).collect::<Vec<_>>()));
    for column in 0..table.column_count() {
        if let Some(column) = table.column_mut(column) {
            column.set_padding((0, 2));
        }
    }
    let mut text = table.trim_fmt();
    text.push('\n');
    text
}

/// Parses the token of a claim on topic records, either raw or as [`escape`] prints it.
pub(crate) fn parse_token(text: &str) -> Result<ClaimToken, Refused> {
    let mut parts = text.split("\\u{");
    let mut token = String::from(parts.next().unwrap_or_default());
    for part in parts {
        let escaped = part.split_once('}').and_then(|(hex, rest)| {
            let c = char::from_u32(u32::from_str_radix(hex, 16).ok()?)?;
            is_hidden(c).then(|| format!("{c}{rest}"))
        });
        token += &escaped.unwrap_or_else(|| format!("\\u{{{part}"));
    }
    token.parse()
}

/// Formats milliseconds since 1970 as a date in UTC.
pub(crate) fn date(ms: u64) -> String {
    format_date(UNIX_EPOCH + Duration::from_millis(ms), 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_output_escapes_the_same_characters() {
        for c in ['\u{1b}', '\r', '\u{7f}', '\u{9b}', '\u{2028}', '\u{202e}', '\u{2066}'] {
            let text = format!("a{c}b");
            let json = json_text(&Value::from(text.as_str()));
            assert_eq!(serde_json::from_str::<String>(&json).expect("it is JSON"), text);
            let table = table(&["NAME"], vec![vec![text.clone()]]);
            let bytes = text.as_bytes();
            for shown in [show(bytes), show_value(bytes), escape_lines(&text), json, table] {
                assert!(!shown.contains(c) && shown.contains("a\\"), "{shown:?}");
            }
        }
    }

    #[test]
    fn a_printed_token_can_be_read() {
        for text in ["1.2.p@t", "1.2.p@{a\u{1b}\u{202e}}t", r"1.2.\u{41}\u{@t"] {
            assert_eq!(parse_token(&escape(text)).expect(text).to_string(), text);
        }
    }

    #[test]
    fn numbers_have_units() {
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(5 << 30), "5.0 GiB");
        assert_eq!(span(Duration::from_millis(1530)), "1.5s");
        assert_eq!(span(Duration::from_secs(61)), "1m01s");
        assert_eq!(span(Duration::from_secs(3_700)), "1h01m");
        assert_eq!(span(Duration::from_secs(90_000)), "1d01h");
        assert_eq!(count(1, "key"), "1 key");
        assert_eq!(count(0, "key"), "0 keys");
    }

    #[test]
    fn a_table_is_columns_of_words() {
        let text = table(
            &["NAME", "ID"],
            vec![vec!["a".into(), "m1".into()], vec!["bb".into(), "m2".into()]],
        );
        let words: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(words, [["NAME", "ID"], ["a", "m1"], ["bb", "m2"]]);
    }
}
