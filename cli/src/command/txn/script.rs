//! Splits a script of `ring txn` into statements and words, with the quoting of a POSIX shell.
//!
//! Nothing is expanded. Where shell quoting would probably change the text against its author's
//! intent, the statement is marked with a doubt, or the script is refused.

use std::str::Chars;

use crate::text::{INVISIBLE, quote};

/// One statement: the words up to the next unquoted line ending.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Statement {
    /// The line on which the statement begins.
    pub(crate) line: usize,
    pub(crate) words: Vec<String>,
    /// Describes the first construct that is probably not parsed as its author intended.
    pub(crate) doubt: Option<&'static str>,
}

/// A line number and an error message.
pub(crate) type Mistake = (usize, &'static str);

/// Splits a text into its non-empty statements. `line` is the number of the text's first line.
pub(crate) fn split(text: &str, line: usize) -> Result<Vec<Statement>, Mistake> {
    let mut reader = Reader { rest: text.chars(), line, line_end: "\n", doubt: None };
    let mut statements = Vec::new();
    while reader.peek().is_some() {
        statements.push(reader.statement()?);
    }
    statements.retain(|statement| !statement.words.is_empty());
    Ok(statements)
}

struct Reader<'a> {
    rest: Chars<'a>,
    line: usize,
    /// The most recent unquoted line ending, which is taken as the script's convention.
    line_end: &'static str,
    doubt: Option<&'static str>,
}

impl Reader<'_> {
    fn statement(&mut self) -> Result<Statement, Mistake> {
        let (line, mut words) = (self.line, Vec::new());
        self.skip_while(|c| is_space(c) || c == '\u{feff}');
        while !self.take_line_end() && self.peek().is_some() {
            match self.peek() {
                Some('#') => self.skip_while(|c| !is_line_end(c)),
                _ if self.is_at_separator() => drop(self.next()),
                _ => words.extend(self.word()?),
            }
        }
        // Normalize the script's line endings to LF, so that a multi-line value does not depend on
        // the editor.
        let words = words.iter().map(|word| word.replace(self.line_end, "\n")).collect();
        Ok(Statement { line, words, doubt: self.doubt.take() })
    }

    /// Reads a word. Returns `None` for a backslash and line ending between two words.
    fn word(&mut self) -> Result<Option<String>, Mistake> {
        let mut word = String::new();
        let mut is_quoted = false;
        // The previous character, if it was neither quoted nor escaped.
        let mut bare = None;
        while !self.is_at_separator()
            && let Some(c) = self.next()
        {
            let is_first = word.is_empty() && !is_quoted;
            let before = bare.take();
            match c {
                '\\' if self.take_line_end() => {
                    if is_first {
                        return Ok(None);
                    }
                }
                '\\' => {
                    let escaped = self.next().ok_or((self.line, LAST_BACKSLASH))?;
                    self.doubt_if(escaped.is_alphanumeric(), BACKSLASH);
                    word.push(escaped);
                }
                '"' | '\'' => {
                    is_quoted = true;
                    self.quoted(c, before, &mut word)?;
                }
                _ if is_first && quote(c).is_some() => return Err((self.line, TYPOGRAPHIC)),
                _ => {
                    self.doubt_if(quote(c) == Some('"'), TYPOGRAPHIC_INSIDE);
                    let is_unseen = c.is_whitespace() || c.is_control() || INVISIBLE.contains(&c);
                    // Emoji, and words of Persian and other languages, contain joiners.
                    let joins = JOINERS.contains(&c) && before.is_some_and(|it| !it.is_ascii());
                    self.doubt_if(is_unseen && !joins, UNSEEN);
                    word.push(c);
                    bare = Some(c);
                }
            }
        }
        Ok(Some(word))
    }

    /// Reads up to the closing quote. `before` is the unquoted character directly before the
    /// opening quote, if any.
    fn quoted(
        &mut self,
        end: char,
        before: Option<char>,
        word: &mut String,
    ) -> Result<(), Mistake> {
        let line = self.line;
        loop {
            match self.next().ok_or((line, NOT_CLOSED))? {
                c if c == end => break,
                '\\' if end == '"' && self.take_line_end() => {}
                '\\' if end == '"' && self.peek().is_some_and(|c| "$`\"\\".contains(c)) => {
                    word.extend(self.next());
                }
                c => word.push(c),
            }
        }
        let after = self.peek().filter(|c| !self.is_at_separator() && !"\"'\\".contains(*c));
        // Two stray quotes, as in `Ada's` and `Bob's`, would swallow the statements between them.
        if self.line > line && [before, after].into_iter().flatten().any(char::is_alphanumeric) {
            return Err((line, STRAY));
        }
        // `name="a b"`, `user:"ada"` and `"users"/ada` are common in a shell.
        let is_usual = matches!((before, after), (None | Some('=' | ':' | '/'), None | Some('/')));
        self.doubt_if(!is_usual, QUOTES_INSIDE);
        Ok(())
    }

    /// Whether a word ends here. Unicode spaces separate words only at the end of a line.
    fn is_at_separator(&self) -> bool {
        matches!(self.peek(), Some(' ' | '\t'))
            || self.rest.clone().find(|c| !is_space(*c)).is_none_or(is_line_end)
    }

    fn take_line_end(&mut self) -> bool {
        let rest = self.rest.as_str();
        let Some(end) = ["\r\n", "\n", "\r"].into_iter().find(|end| rest.starts_with(end)) else {
            return false;
        };
        (self.rest, self.line_end) = (rest[end.len()..].chars(), end);
        self.line += 1;
        true
    }

    fn skip_while(&mut self, skips: impl Fn(char) -> bool) {
        self.rest = self.rest.as_str().trim_start_matches(skips).chars();
    }

    fn next(&mut self) -> Option<char> {
        let c = self.rest.next()?;
        self.line += usize::from(c == '\n' || (c == '\r' && self.peek() != Some('\n')));
        Some(c)
    }

    fn peek(&self) -> Option<char> {
        self.rest.clone().next()
    }

    fn doubt_if(&mut self, applies: bool, doubt: &'static str) {
        self.doubt = self.doubt.or(applies.then_some(doubt));
    }
}

fn is_line_end(c: char) -> bool {
    c == '\n' || c == '\r'
}

fn is_space(c: char) -> bool {
    c.is_whitespace() && !is_line_end(c)
}

const JOINERS: [char; 2] = ['\u{200c}', '\u{200d}'];

const NOT_CLOSED: &str = "a quote is not closed";
const STRAY: &str =
    "a quote is not closed on its line: to continue a value, put all of it in quotes";
const LAST_BACKSLASH: &str = "it ends with a backslash: put the word in single quotes";
const TYPOGRAPHIC: &str =
    "it has typographic quotes: write plain ones, or put plain ones around them";
const TYPOGRAPHIC_INSIDE: &str =
    "typographic quotes become part of the word: if that is intended, put it in single quotes";
const QUOTES_INSIDE: &str =
    "quotes inside a word are removed: to keep them, put the word in quotes of the other kind";
const BACKSLASH: &str =
    "a backslash outside of quotes is removed: to keep it, put the word in single quotes";
const UNSEEN: &str = "a no-break space or an invisible character becomes part of a word: \
    if that is intended, put the word in quotes";

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<Vec<String>> {
        split(text, 1).expect(text).into_iter().map(|statement| statement.words).collect()
    }

    #[test]
    fn every_short_line_is_split_as_in_a_shell() {
        let mut lines = vec![String::new()];
        for _ in 0..5 {
            lines = lines
                .iter()
                .flat_map(|l| "a '\"\\#".chars().map(move |c| format!("{l}{c}")))
                .collect();
            for line in &lines {
                let own = split(line, 1).ok().map(|all| all.into_iter().flat_map(|s| s.words));
                assert_eq!(own.map(Vec::from_iter), shlex::split(line), "{line}");
            }
        }
    }

    #[test]
    fn quotes_and_backslashes_continue_a_statement_with_any_line_ends() {
        let script = "a \"1\n\n# 2\" \\\n 'it'\\''s\n' b\\\nc # it's\n\nd '\n'";
        for end in ["\n", "\r\n", "\r"] {
            let script = script.replace('\n', end);
            assert_eq!(words(&script), [vec!["a", "1\n\n# 2", "it's\n", "bc"], vec!["d", "\n"]]);
            let found = split(&script, 1).expect("just read");
            assert_eq!(
                found.iter().map(|s| (s.line, s.doubt)).collect::<Vec<_>>(),
                [(1, None), (8, None)]
            );
        }
        assert_eq!(words("a '1\r\n2\r'\n"), [["a", "1\r\n2\r"]]);
        assert_eq!(words("\u{a0}a b\u{a0}\n\u{feff}c 'd'\u{3000}"), [["a", "b"], ["c", "d"]]);
    }

    #[test]
    fn quotes_that_cannot_be_meant_are_refused() {
        for (script, mistake) in [
            ("a\nb 'open\nc", (2, NOT_CLOSED)),
            ("a Ada's\nb Bob's", (1, STRAY)),
            ("a \"x\nb \"y", (1, STRAY)),
            ("a C:\\", (1, LAST_BACKSLASH)),
            ("a “red” # Ada's choice", (1, TYPOGRAPHIC)),
            ("'a' «v»", (1, TYPOGRAPHIC)),
            ("a '\n' ”v”", (2, TYPOGRAPHIC)),
            ("a ‚v‘", (1, TYPOGRAPHIC)),
        ] {
            assert_eq!(split(script, 1), Err(mistake), "{script}");
        }
    }

    #[test]
    fn surprises_of_a_shell_are_marked() {
        for (script, word, doubt) in [
            (r#"{"a":1}"#, "{a:1}", Some(QUOTES_INSIDE)),
            (r#""a":1"#, "a:1", Some(QUOTES_INSIDE)),
            (r"$'a\nb'", r"$a\nb", Some(QUOTES_INSIDE)),
            (r"C:\temp\new", "C:tempnew", Some(BACKSLASH)),
            ("{“a”:1}", "{“a”:1}", Some(TYPOGRAPHIC_INSIDE)),
            ("a\u{a0}b", "a\u{a0}b", Some(UNSEEN)),
            ("70\0", "70\0", Some(UNSEEN)),
            ("a\u{200b}", "a\u{200b}", Some(UNSEEN)),
            (r#"'{"a":1}'"#, r#"{"a":1}"#, None),
            (r"a\ b", "a b", None),
            ("'“a”'", "“a”", None),
            ("Ada’s", "Ada’s", None),
            (r#"note="a b""#, "note=a b", None),
            (r#"user:"ada"/name"#, "user:ada/name", None),
            ("👩\u{200d}💻", "👩\u{200d}💻", None),
        ] {
            let expected = Statement { line: 1, words: vec![word.into()], doubt };
            assert_eq!(split(script, 1), Ok(vec![expected]));
        }
    }
}
