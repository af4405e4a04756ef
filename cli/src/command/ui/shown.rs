//! Keys, values and record bodies in JSON. They may be binary, and too long to show.

use libring::{Bytes, Headers};
use ring_cli_bulk::escape::is_hidden_in_lines;
use ring_core::shard::topic::headers::HEADERS_BYTES_MAX;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::output;

/// Bytes that the page sends in hexadecimal.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Hex(pub(super) Bytes);

/// A value that the page sends.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Content {
    Text(String),
    Hex(Hex),
}

/// How much of a job the page shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// The job is a row of a list.
    Listed,
    /// The job is alone on its page.
    Alone,
}

impl Extent {
    /// The length up to which a payload or an argument list is shown.
    pub(super) fn bytes_max(self) -> usize {
        match self {
            Self::Listed => 2 << 10,
            Self::Alone => 128 << 10,
        }
    }
}

impl TryFrom<String> for Hex {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let digit = |digit: &u8| char::from(*digit).to_digit(16);
        let byte =
            |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
        let bytes: Option<Bytes> = text.as_bytes().chunks(2).map(byte).collect();
        bytes.map(Self).ok_or("expected two hexadecimal digits for each byte")
    }
}

impl From<Content> for Bytes {
    fn from(content: Content) -> Self {
        match content {
            Content::Text(text) => text.into(),
            Content::Hex(Hex(bytes)) => bytes,
        }
    }
}

/// Returns JSON with the full length and up to `most` leading bytes. The bytes go in `text` if
/// a browser's text field would preserve them exactly, and otherwise in `hex`. If most of
/// those are text, `escaped` has them for display, with the escapes of the command line.
pub(super) fn content(bytes: &[u8], most: usize) -> Value {
    let head = head(bytes, most);
    let mut shown = json!({ "bytes": bytes.len(), "is_cut": head.len() < bytes.len() });
    match str::from_utf8(head) {
        Ok(text) if !text.chars().any(is_hidden_in_lines) => shown["text"] = text.into(),
        Ok(text) if 2 * text.matches(is_hidden_in_lines).count() <= text.chars().count() => {
            let lines: Vec<_> = text.split('\n').map(str::as_bytes).map(output::show).collect();
            shown["escaped"] = lines.join("\n").into();
            shown["hex"] = output::hex(head).into();
        }
        Ok(_) | Err(_) => shown["hex"] = output::hex(head).into(),
    }
    shown
}

/// All bytes of a value, for a download.
pub(super) fn whole(bytes: &[u8]) -> Value {
    json!({ "hex": output::hex(bytes) })
}

/// Pairs of a name and its [`content`], which is never cut.
pub(super) fn headers(headers: &Headers) -> Value {
    headers.iter().map(|(name, value)| json!([name, content(value, HEADERS_BYTES_MAX)])).collect()
}

/// A key or a name on one line, with the escapes of the command line. A long one loses its middle,
/// because neighbours in a sorted list tend to differ at the end.
pub(super) fn label(bytes: &[u8]) -> String {
    if bytes.len() <= LABEL_BYTES_MAX {
        return output::show(bytes);
    }
    let tail = &bytes[bytes.len() - LABEL_BYTES_MAX / 2..];
    let continuations = tail.iter().take(3).take_while(|byte| **byte & 0xc0 == 0x80).count();
    output::show(head(bytes, LABEL_BYTES_MAX / 2)) + "…" + &output::show(&tail[continuations..])
}

/// At most the first `most` bytes. Text is cut between two characters.
fn head(bytes: &[u8], most: usize) -> &[u8] {
    let head = bytes.get(..most).unwrap_or(bytes);
    match str::from_utf8(head) {
        Err(e) if e.error_len().is_none() && head.len() < bytes.len() => &head[..e.valid_up_to()],
        Ok(_) | Err(_) => head,
    }
}

const LABEL_BYTES_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_text_is_shown_as_text() {
        let whole = |bytes: &[u8]| content(bytes, 8);
        assert_eq!(whole(b"a\tb\n"), json!({ "text": "a\tb\n", "bytes": 4, "is_cut": false }));
        // A text field would turn CR LF into LF.
        assert_eq!(whole(b"a\r\n")["hex"], "610d0a");
        assert_eq!(whole(b"a\xc3")["hex"], "61c3");
        let cut = content("aé".as_bytes(), 2);
        assert_eq!(cut, json!({ "text": "a", "bytes": 3, "is_cut": true }));
    }

    #[test]
    fn control_characters_in_text_are_escaped() {
        let escaped = |bytes: &[u8]| content(bytes, 64)["escaped"].clone();
        assert_eq!(escaped(b"a\\b\r\n\x1b[0m"), "a\\\\b\\r\n\\u{1b}[0m");
        assert_eq!(escaped("a\u{202e}b".as_bytes()), "a\\u{202e}b");
        assert_eq!(escaped(b"\0\0\0a"), Value::Null);
    }

    #[test]
    fn hexadecimal_input_must_be_whole_bytes() {
        assert_eq!(Hex::try_from(String::from("00fF")).expect("valid").0, b"\x00\xff"[..]);
        for text in ["0", "0g", "+1", "é"] {
            assert!(Hex::try_from(String::from(text)).is_err(), "{text}");
        }
    }
}
