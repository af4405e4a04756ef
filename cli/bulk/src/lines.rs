//! Splits input into the bodies of records, and notices input that was not meant as such.

use std::io::{self, BufRead, BufReader, Read};
use std::mem;
use std::ops::ControlFlow;

use libring::Bytes;
use ring_core::ids::len_u64;
use serde::de::IgnoredAny;

/// Reads all input as one record of at most `bytes_max` bytes.
pub fn read_whole(input: &mut dyn Read, bytes_max: usize) -> Result<Bytes, InputError> {
    let mut body = Vec::new();
    input.take(read_max(bytes_max)).read_to_end(&mut body).map_err(InputError::Io)?;
    checked(&body, bytes_max, "stdin")
}

/// Reads each line that is not blank as a record. The line ending and any UTF-8 byte order mark are
/// removed.
///
/// Lines end with LF or CRLF, or with CR if the input has no LF. `warn` is called at most once, for
/// the first line that does not look like text. Reading stops when `give` returns `Break`. After an
/// error, the lines since the last batch are discarded.
pub fn read_lines(
    input: &mut dyn Read,
    rules: Rules,
    give: &mut dyn FnMut(Batch) -> ControlFlow<()>,
    warn: &mut dyn FnMut(String),
) -> Result<(), InputError> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    let first = read_line(&mut input, b'\n', rules.bytes_max)?;
    if let [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, ..] | [0, _, ..] = first[..] {
        let text = "stdin is UTF-16 or binary: convert it to UTF-8, or use --whole";
        return Err(InputError::NotText(text.into()));
    }
    if first.ends_with(b"\n") || !first.contains(&b'\r') {
        return split(first, input, b'\n', rules, give, warn);
    }
    let mut input = BufReader::with_capacity(BUFFER_BYTES, first.as_slice().chain(input));
    split(read_line(&mut input, b'\r', rules.bytes_max)?, input, b'\r', rules, give, warn)
}

fn split(
    mut line: Vec<u8>,
    mut input: BufReader<impl Read>,
    end: u8,
    Rules { bytes_max, is_lenient }: Rules,
    give: &mut dyn FnMut(Batch) -> ControlFlow<()>,
    warn: &mut dyn FnMut(String),
) -> Result<(), InputError> {
    let (mut bodies, mut warn, mut has_committed) = (Vec::new(), Some(warn), false);
    let mut doubt = None;
    let mut mixture = Mixture::default();
    for number in 1_u64.. {
        if line.is_empty() {
            break;
        }
        let body = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line);
        let ([body @ .., b'\r', b'\n'] | [body @ .., b'\n'] | body) = body;
        let body = body.strip_suffix(&[end]).unwrap_or(body);
        // Refuse binary input only before the first commit. After that, one corrupt line must not
        // end a running pipeline of text.
        if !has_committed && body.contains(&0) && str::from_utf8(body).is_err() {
            let text =
                format!("stdin is binary (line {number}): use --whole to commit it as one record");
            return Err(InputError::NotText(text));
        }
        if !body.is_empty() && (is_lenient || !is_blank(body)) {
            bodies.push(checked(body, bytes_max, format_args!("line {number} of stdin"))?);
            if !is_lenient {
                check_json(number, body)?;
                mixture.check(number, body)?;
                doubt = doubt.or_else(|| Some((number, oddity(body)?)));
            }
        }
        if !bodies.is_empty() && !input.buffer().contains(&end) {
            if let Some((number, oddity)) = doubt
                && let Some(warn) = warn.take()
            {
                warn(format!(
                    "warning: line {number} of stdin {oddity}, and is committed as it is; \
                     --whole commits all of stdin as one record"
                ));
            }
            if give(Batch { bodies: mem::take(&mut bodies), last_line: number }).is_break() {
                break;
            }
            has_committed = true;
        }
        line = read_line(&mut input, end, bytes_max)?;
    }
    Ok(())
}

/// Reads the next line, including its line ending. The result is empty at the end of the input.
fn read_line(input: &mut impl BufRead, end: u8, bytes_max: usize) -> Result<Vec<u8>, InputError> {
    let mut line = Vec::new();
    input.take(read_max(bytes_max)).read_until(end, &mut line).map_err(InputError::Io)?;
    Ok(line)
}

/// Returns the reason why a line does not look like a record of text, if there is one.
fn oddity(body: &[u8]) -> Option<&'static str> {
    if body.contains(&0) {
        Some("has a NUL byte")
    } else if str::from_utf8(body).is_err() {
        Some("is not UTF-8")
    } else if body.contains(&b'\r') || body.contains(&b'\n') {
        Some("has a different line ending")
    } else {
        None
    }
}

fn is_blank(body: &[u8]) -> bool {
    str::from_utf8(body).is_ok_and(|text| text.trim().is_empty())
}

fn check_json(number: u64, body: &[u8]) -> Result<(), InputError> {
    if !is_broken_json(body) {
        return Ok(());
    }
    let problem = match str::from_utf8(body) {
        Ok(_) => {
            "is not a whole JSON value: write one on each line, as `jq -c` does, or use --whole"
        }
        Err(_) => "is JSON in another encoding: convert it to UTF-8",
    };
    Err(InputError::Mistake(format!("line {number} of stdin {problem}")))
}

/// Whether a body was evidently meant as JSON, and is not valid. Text such as `[INFO] ready` and
/// `{name}` was not.
pub fn is_broken_json(body: &[u8]) -> bool {
    let text = body.strip_prefix(BYTE_ORDER_MARK).unwrap_or(body).trim_ascii();
    let is_meant = match text.strip_prefix(b"'").unwrap_or(text) {
        [b'{', rest @ ..] => rest.is_empty() || rest.contains(&b':'),
        [b'[', rest @ ..] => matches!(rest.trim_ascii(), [] | [b'{' | b'"' | b'\'', ..]),
        _ => false,
    };
    is_meant && !is_json(text)
}

/// Whether a body is one valid JSON value.
pub fn is_json(body: &[u8]) -> bool {
    str::from_utf8(body).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

/// Finds text among JSON objects, such as a comment, a title or a code fence.
#[derive(Default)]
struct Mixture {
    /// The number of the first line that is a JSON object.
    object_line: Option<u64>,
    /// The number of the first line that is not JSON.
    text_line: Option<u64>,
}

impl Mixture {
    /// Checks a line that has passed [`check_json`].
    fn check(&mut self, number: u64, body: &[u8]) -> Result<(), InputError> {
        let is_braced = body.trim_ascii_start().starts_with(b"{");
        // With a colon, `check_json` has already parsed the line.
        if is_braced && (body.contains(&b':') || is_json(body)) {
            self.object_line.get_or_insert(number);
        } else if self.text_line.is_none() && !is_json(body) {
            self.text_line = Some(number);
        }
        let Some((text, object)) = self.text_line.zip(self.object_line) else { return Ok(()) };
        Err(InputError::Mistake(format!(
            "line {text} of stdin is not JSON, unlike line {object}: remove it"
        )))
    }
}

fn checked(
    body: &[u8],
    bytes_max: usize,
    what: impl std::fmt::Display,
) -> Result<Bytes, InputError> {
    if body.len() > bytes_max {
        let text = format!(
            "{what} is longer than a record may be ({bytes_max} bytes): split it, or raise \
             limits.value_bytes with --limits"
        );
        return Err(InputError::TooLong(text));
    }
    Ok(Bytes::copy_from_slice(body))
}

/// The maximum number of bytes to read for one record. It is enough to detect an oversized body,
/// even with a byte order mark and a line ending.
fn read_max(bytes_max: usize) -> u64 {
    len_u64(bytes_max).saturating_add(6)
}

/// Which lines are records.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// The maximum size of a record.
    pub bytes_max: usize,
    /// Whether broken JSON, text among JSON objects, and lines of blanks are records too.
    pub is_lenient: bool,
}

/// The records of lines that have arrived together.
#[derive(Debug)]
pub struct Batch {
    /// One body for each line that is not skipped.
    pub bodies: Vec<Bytes>,
    /// The number of the last line that has been read, from 1.
    pub last_line: u64,
}

/// Why input was not read to its end. A string is the message for the user.
#[derive(Debug)]
pub enum InputError {
    /// A read failed.
    Io(io::Error),
    /// The input is binary, or has another encoding than UTF-8.
    NotText(String),
    /// A record exceeds the limit.
    TooLong(String),
    /// A line was evidently not meant as a record.
    Mistake(String),
}

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
/// The size of the input buffer. It is small enough that the lines of one buffer cannot exceed the
/// limit of records per commit.
pub const BUFFER_BYTES: usize = 120 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: usize = 8 << 20;
    const STRICT: Rules = Rules { bytes_max: BYTES_MAX, is_lenient: false };

    fn push_to(commits: &mut Vec<Vec<Bytes>>) -> impl FnMut(Batch) -> ControlFlow<()> {
        |batch| {
            commits.push(batch.bodies);
            ControlFlow::Continue(())
        }
    }

    #[test]
    fn lines_that_come_together_commit_together_and_none_waits() {
        let mut input = "\u{feff}a\r\n\nb\nbeg".as_bytes().chain(&b"un\nlast"[..]);
        let mut commits = Vec::new();
        read_lines(&mut input, STRICT, &mut push_to(&mut commits), &mut |w| panic!("{w}"))
            .expect("good lines");
        assert_eq!(commits, [vec!["a", "b"], vec!["begun"], vec!["last"]]);
    }

    /// Reads `input`, and returns the record bodies and the warning or error message.
    fn read(mut input: impl Read) -> (Vec<Bytes>, String) {
        let (mut commits, mut message) = (Vec::new(), String::new());
        let mut warn = |warning| message = warning;
        let result = read_lines(&mut input, STRICT, &mut push_to(&mut commits), &mut warn);
        if let Err(
            InputError::NotText(text) | InputError::TooLong(text) | InputError::Mistake(text),
        ) = result
        {
            message = text;
        }
        (commits.concat(), message)
    }

    #[test]
    fn all_line_ends_give_the_same_records() {
        for text in ["a\rb\r", "a\r\rb", "\u{feff}a\rb", "a\r\nb\r\n", "a\n\u{feff}b\n"] {
            assert_eq!(read(text.as_bytes()), (vec!["a".into(), "b".into()], String::new()));
        }
        let line = format!("{}\r", "x".repeat(99_999));
        let count = BYTES_MAX / line.len() + 2;
        let (bodies, message) = read(line.repeat(count).as_bytes());
        assert_eq!((bodies.len(), message), (count, String::new()));
        assert!(bodies.iter().all(|body| body == line.trim_end()));
    }

    #[test]
    fn a_binary_file_is_refused_before_any_of_it_is_committed() {
        for file in [
            &b"\x1f\x8b\x08\0\0\0\nmore"[..],
            b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\xff\n",
            b"%PDF-1.7\n1 0 obj\nstream\nx\x9c\0\nendstream\n",
            b"\xff\xfea\0\n\0",
        ] {
            let (bodies, message) = read(file);
            assert!(
                bodies.is_empty() && message.contains("binary") && message.contains("--whole"),
                "{message}"
            );
        }
    }

    #[test]
    fn a_doubtful_line_is_committed_with_a_warning() {
        for (odd, why) in [
            (&b"one\0two\0"[..], "has a NUL byte"),
            (b"\xff\0", "has a NUL byte"),
            (b"K\xe4se", "is not UTF-8"),
            (b"one\rtwo", "has a different line ending"),
        ] {
            let (bodies, message) = read(b"a\n".chain(odd).chain(&b"\nb\n"[..]));
            assert_eq!(bodies, [b"a", odd, b"b"]);
            assert!(message.contains(&format!("line 2 of stdin {why}")), "{message}");
        }
    }

    #[test]
    fn broken_json_and_text_among_json_are_refused_unless_lenient() {
        for (text, problem) in [
            (&b"{\n  \"to\": 1\n}\n"[..], "line 1 of stdin is not a whole JSON value"),
            (b"[ \n{}\n]\n", "line 1 of stdin is not a whole JSON value"),
            (b"{}\n{\"to\": 1},\n", "line 2 of stdin is not a whole JSON value"),
            (b"a\n{'to': 'ada'}\n", "line 2 of stdin is not a whole JSON value"),
            (b"{\"to\": \"K\xe4the\"}\n", "line 1 of stdin is JSON in another encoding"),
            (b"```json\n{}\n```\n", "line 1 of stdin is not JSON, unlike line 2"),
            (b" {\"to\": 1}\n17\n// end\n", "line 3 of stdin is not JSON, unlike line 1"),
            (b"{}\n{name}\n", "line 2 of stdin is not JSON"),
        ] {
            let (bodies, message) = read(text);
            assert!(bodies.is_empty() && message.contains(problem), "{problem}: {message}");

            let mut commits = Vec::new();
            let rules = Rules { is_lenient: true, ..STRICT };
            read_lines(&mut &*text, rules, &mut push_to(&mut commits), &mut |w| panic!("{w}"))
                .expect(problem);
            assert_eq!(commits.concat().join(&b'\n'), text.trim_ascii_end());
        }
    }

    #[test]
    fn text_lines_are_no_mistake() {
        let (bodies, message) = read(&b"# title\n17\n{name}\n[INFO] a: b\n```\n"[..]);
        assert_eq!((bodies.len(), message), (5, String::new()));
    }

    #[test]
    fn blank_lines_and_byte_order_marks_do_not_break_json() {
        let (bodies, message) = read("\u{feff}{}\r\n \t\r\n\u{a0}\r\n{}\r\n\r\n".as_bytes());
        assert_eq!((bodies, message), (vec!["{}".into(), "{}".into()], String::new()));
        assert!(!is_broken_json("\u{feff}{\r\n  \"to\": 1\r\n}\r\n".as_bytes()));
    }

    #[test]
    fn an_endless_line_is_refused_after_those_before_it() {
        let mut commits = Vec::new();
        let mut input = b"a\n".chain(io::repeat(b'x'));
        let result = read_lines(&mut input, STRICT, &mut push_to(&mut commits), &mut drop);
        assert!(matches!(result, Err(InputError::TooLong(text)) if text.starts_with("line 2 ")));
        assert_eq!(commits, [["a"]]);
    }
}
