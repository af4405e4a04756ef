//! Decodes files and pasted text, tolerating artifacts of editors, Windows and web pages.

/// Decodes UTF-8 or UTF-16, with or without a byte order mark.
///
/// # Errors
/// The number of the first invalid line, counted from 1.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, usize> {
    match bytes {
        [0xef, 0xbb, 0xbf, rest @ ..] => of_utf8(rest),
        [0xff, 0xfe, rest @ ..] => of_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => of_utf16(rest, u16::from_be_bytes),
        // A zero byte in a text file indicates UTF-16.
        [_, 0, ..] => of_utf16(bytes, u16::from_le_bytes),
        [0, _, ..] => of_utf16(bytes, u16::from_be_bytes),
        _ => of_utf8(bytes),
    }
}

fn of_utf8(bytes: &[u8]) -> Result<String, usize> {
    let text = std::str::from_utf8(bytes);
    text.map(String::from).map_err(|error| {
        1 + bytes.iter().take(error.valid_up_to()).filter(|byte| **byte == b'\n').count()
    })
}

fn of_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, usize> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::new();
    for read in char::decode_utf16(pairs.iter().map(|pair| unit(*pair))) {
        match read {
            Ok(read) => text.push(read),
            Err(_) => return Err(1 + text.matches('\n').count()),
        }
    }
    if rest.is_empty() { Ok(text) } else { Err(1 + text.matches('\n').count()) }
}

/// Replaces two kinds of characters with their ASCII equivalents: typographic quotes around
/// strings, and unusual spaces outside strings. TOML does not allow these characters in those
/// positions, so their meaning is unambiguous. Line numbers are preserved.
pub(crate) fn with_plain_marks(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    // The terminator of the current string or comment: its ASCII quote, or the end of the line.
    let mut end = None;
    let (mut is_typographic, mut is_escaped) = (false, false);
    for read in text.replace("\r\n", "\n").replace('\r', "\n").chars() {
        let quote = quote(read);
        match end {
            Some(end_quote)
                if !is_escaped && quote == end && (is_typographic || read == end_quote) =>
            {
                plain.push(end_quote);
                end = None;
            }
            Some(_) => {
                plain.push(read);
                is_escaped = read == '\\' && !is_escaped && end == Some('"');
                end = end.filter(|_| read != '\n');
            }
            None => {
                let is_blank = read.is_whitespace() && !"\n\t".contains(read);
                plain.push(match quote {
                    Some(quote) => quote,
                    None if is_blank || INVISIBLE.contains(&read) => ' ',
                    None => read,
                });
                end = quote.or((read == '#').then_some('\n'));
                is_typographic = quote.is_some_and(|quote| quote != read);
            }
        }
    }
    plain
}

/// Returns the ASCII form of a quote character, or `None` for any other character.
pub(crate) fn quote(read: char) -> Option<char> {
    match read {
        '"' | '\u{201c}'..='\u{201f}' | '\u{ab}' | '\u{bb}' | '\u{ff02}' => Some('"'),
        '\'' | '\u{2018}'..='\u{201b}' | '\u{2039}' | '\u{203a}' | '\u{ff07}' => Some('\''),
        _ => None,
    }
}

/// Removes the white space and the invisible characters that pasting adds around a word.
pub(crate) fn trim(text: &str) -> &str {
    text.trim_matches(|read: char| read.is_whitespace() || INVISIBLE.contains(&read))
}

/// Zero-width characters that Unicode does not class as whitespace. Pasted text often has them.
pub(crate) const INVISIBLE: [char; 5] =
    ['\u{200b}', '\u{200c}', '\u{200d}', '\u{2060}', '\u{feff}'];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_comes_in_three_encodings() {
        let text = "name = \"\u{e4}\"\n";
        let wide =
            |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect::<Vec<_>>();
        let (little, big) = (wide(u16::to_le_bytes), wide(u16::to_be_bytes));
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &little[..]].concat(),
            [b"\xfe\xff", &big[..]].concat(),
            little,
            big,
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{bytes:?}");
        }
        assert_eq!(decode(b"a = 1\nb = '\xe4'\n"), Err(2), "Latin-1");
        assert_eq!(decode(b"\xff\xfea\0\n\0b"), Err(2), "half a character");
        assert_eq!(decode(b"\xff\xfea\0\n\0\0\xd8b\0"), Err(2), "half a pair");
    }

    #[test]
    fn typographic_quotes_and_spaces_become_ascii() {
        for (written, plain) in [
            ("name\u{a0}=\u{3000}\u{201c}a\u{201d}", "name = \"a\""),
            (
                "name = \u{201e}it's \u{2019}\u{201c} # \u{201c}\u{a0}",
                "name = \"it's \u{2019}\" # \u{201c}\u{a0}",
            ),
            ("\u{feff}a = \u{2018}b\u{2019}\r\nb = 1\rc = 2", " a = 'b'\nb = 1\nc = 2"),
            ("a = \"\u{201c}b\u{a0}\\\"\u{201d}\"\u{a0}", "a = \"\u{201c}b\u{a0}\\\"\u{201d}\" "),
            ("a = 'open\u{a0}\nb\u{a0}= 1", "a = 'open\u{a0}\nb = 1"),
        ] {
            assert_eq!(with_plain_marks(written), plain);
        }
    }
}
