//! Escapes the characters that a terminal would interpret in output.

use libring::is_hidden;
pub use libring::text::show;
use serde_json::Value;

/// Formats text on one line, with `\u{…}` for each terminal control character. Escaping the result
/// again does not change it.
pub fn escape(text: &str) -> String {
    replace(text, is_hidden, |c| c.escape_unicode().to_string())
}

/// As [`escape`], but line feeds and tabs stay.
pub fn escape_lines(text: &str) -> String {
    replace(text, is_hidden_in_lines, |c| c.escape_unicode().to_string())
}

/// Serializes JSON with terminal control characters escaped.
pub fn json_text(value: &Value) -> String {
    replace(&value.to_string(), is_hidden, |c| format!("\\u{:04x}", u32::from(c)))
}

/// Whether [`escape_lines`] escapes a character.
pub fn is_hidden_in_lines(c: char) -> bool {
    is_hidden(c) && c != '\n' && c != '\t'
}

/// Formats bytes as a standalone value. Text that is safe for a terminal is kept, including line
/// breaks.
pub fn show_value(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.chars().any(is_hidden_in_lines) => String::from(text),
        _ => show(bytes),
    }
}

/// Puts bytes into a JSON object: as text under `name` if they are text, else in hexadecimal under
/// `name_hex`.
pub fn put_bytes(object: &mut serde_json::Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object.insert(String::from(name), Value::from(text)),
        Err(_) => object.insert(format!("{name}_hex"), Value::from(hex(bytes))),
    };
}

/// Formats bytes in hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn replace(text: &str, matches: fn(char) -> bool, with: fn(char) -> String) -> String {
    let mut replaced = String::with_capacity(text.len());
    for c in text.chars() {
        if matches(c) { replaced.push_str(&with(c)) } else { replaced.push(c) }
    }
    replaced
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_control_characters_are_escaped() {
        assert_eq!(show(b"plain \xc3\xa9"), "plain \u{e9}");
        assert_eq!(show(b"\x1b[31mred\tnext\n"), r"\u{1b}[31mred\tnext\n");
        assert_eq!(show(b"back\\slash"), r"back\\slash");
        assert_eq!(show(b"\xff\x00a"), r"\xff\x00a");
        assert_eq!(show_value(b"two\nlines\\"), "two\nlines\\");
        assert_eq!(show_value(b"\x1b[2J"), r"\u{1b}[2J");
    }

    #[test]
    fn json_distinguishes_text_from_bytes() {
        let mut object = serde_json::Map::new();
        put_bytes(&mut object, "key", b"k");
        put_bytes(&mut object, "value", b"\xff\x01");
        assert_eq!(Value::from(object).to_string(), r#"{"key":"k","value_hex":"ff01"}"#);
    }
}
