//! Formats a record as text or as JSON.

use libring::{Headers, Log};
use serde_json::{Map, Value, json};

use crate::output;

/// Formats a record on one line: its id, its body and each header, separated by tabs.
pub(super) fn show_record(log: &Log, headers: &Headers) -> String {
    let mut line = format!("{}\t{}", log.id, output::show(&log.body));
    for (name, value) in headers.iter() {
        line += &format!("\t{}={}", output::show(name.as_bytes()), output::show(value));
    }
    line
}

pub(super) fn json_of_record(log: &Log, headers: &Headers) -> Value {
    let mut object = Map::from_iter([(String::from("id"), Value::from(log.id.to_string()))]);
    output::put_bytes(&mut object, "body", &log.body);
    put_headers(&mut object, headers);
    Value::from(object)
}

/// Adds headers to a JSON object. UTF-8 values go in the field `headers`. All other values go in
/// the field `headers_hex`, in hexadecimal. A field that would be empty is omitted.
pub(crate) fn put_headers(object: &mut Map<String, Value>, headers: &Headers) {
    for (name, value) in headers.iter() {
        let (field, value) = match str::from_utf8(value) {
            Ok(text) => ("headers", String::from(text)),
            Err(_) => ("headers_hex", output::hex(value)),
        };
        object.entry(field).or_insert_with(|| json!({}))[name] = value.into();
    }
}

#[cfg(test)]
mod tests {
    use libring::{Bytes, LogId};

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
