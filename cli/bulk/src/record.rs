//! Formats records as text or as JSON.

use libring::{Bytes, Error, Headers, Log, Logs};
use serde_json::{Map, Value, json};

use crate::Boxed;
use crate::escape::{hex, json_text, put_bytes, show};

/// How [`read_page`] formats each record.
#[derive(Clone, Copy, Debug)]
pub enum Format {
    /// One line, as [`show_record`].
    Text,
    /// One line, as [`json_of_record`].
    Json,
    /// The body alone.
    Raw,
}

/// Waits for a record, and formats it together with those that have arrived with it. Returns `None`
/// after the last record.
pub fn read_page(logs: &mut Logs, format: Format) -> Boxed<'_, Result<Option<Vec<u8>>, Error>> {
    Box::pin(async move {
        let mut page = None;
        while let Some((log, headers)) = logs.next_with_headers().await? {
            page.get_or_insert_with(Vec::new).extend_from_slice(&match format {
                Format::Text => Bytes::from(show_record(&log, &headers) + "\n"),
                Format::Json => (json_text(&json_of_record(&log, &headers)) + "\n").into(),
                Format::Raw => log.body,
            });
            if !logs.is_ready() {
                break;
            }
        }
        Ok(page)
    })
}

/// Formats a record on one line: its id, its body and each header, separated by tabs.
pub fn show_record(log: &Log, headers: &Headers) -> String {
    let mut line = format!("{}\t{}", log.id, show(&log.body));
    for (name, value) in headers.iter() {
        line += &format!("\t{}={}", show(name.as_bytes()), show(value));
    }
    line
}

/// Formats a record as a JSON object.
pub fn json_of_record(log: &Log, headers: &Headers) -> Value {
    let mut object = Map::from_iter([(String::from("id"), Value::from(log.id.to_string()))]);
    put_bytes(&mut object, "body", &log.body);
    put_headers(&mut object, headers);
    Value::from(object)
}

/// Adds headers to a JSON object. UTF-8 values go in the field `headers`. All other values go in
/// the field `headers_hex`, in hexadecimal. A field that would be empty is omitted.
pub fn put_headers(object: &mut Map<String, Value>, headers: &Headers) {
    for (name, value) in headers.iter() {
        let (field, value) = match str::from_utf8(value) {
            Ok(text) => ("headers", String::from(text)),
            Err(_) => ("headers_hex", hex(value)),
        };
        object.entry(field).or_insert_with(|| json!({}))[name] = value.into();
    }
}

#[cfg(test)]
mod tests {
    use libring::LogId;

    use super::*;

    #[test]
    fn headers_are_exact_in_json_and_escaped_in_text() {
        let log = Log { id: LogId { ms: 7, seq: 0 }, body: Bytes::from("a\tb") };
        let headers = Headers::new([("k", &b"\xff"[..]), ("k_hex\x1b", b"\n")]).expect("valid");
        assert_eq!(show_record(&log, &headers), "7-0\ta\\tb\tk=\\xff\tk_hex\\u{1b}=\\n");
        let expected = json!({
            "id": "7-0",
            "body": "a\tb",
            "headers": { "k_hex\x1b": "\n" },
            "headers_hex": { "k": "ff" },
        });
        assert_eq!(json_of_record(&log, &headers), expected);
    }
}
