//! `ring txn`: commits the lines of a script as one transaction.

mod script;

use std::io::{self, IsTerminal, Read};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::{Args, Command};
use libring::{
    Bytes, ClaimToken, CommitOptions, Error, Expect, Expiry, Revision, Token, Transaction,
};
use serde_json::{Map, Value, json};

use crate::command::topic::work::job_files;
use crate::command::txn::script::Statement;
use crate::connect::connect;
use crate::exit::{self, Code, Stop};
use crate::flags::lenient::{Leniency, broken_json};
use crate::flags::write::{CounterFlags, ExpireFlags, RecordFlags, TtlFlags};
use crate::flags::{Common, DEADLINE};
use crate::{output, text};

/// `ring txn`.
#[derive(Debug, Args)]
#[command(after_help = format!(
    "Script lines, quoted as in a shell:\n  {}\n`put` and `increment` may end with --ttl TIME or \
     --expires-at DATE, and then --max-bytes SIZE; `expire` takes the same flags. `put` also takes \
     --keep-ttl, `increment` --min N and --max N, and `append` --header NAME=VALUE, --delay TIME \
     or --at DATE.",
    FORMS.join("\n  ")
))]
pub(crate) struct Txn {
    /// The script [default: stdin]
    #[arg(conflicts_with = "line")]
    file: Option<PathBuf>,
    /// A line of the script, instead of a file; may be given several times
    #[arg(short = 'e', long)]
    line: Vec<String>,
    #[command(flatten)]
    leniency: Leniency,
}

/// A parsed script line. Depending on `verb`, `name` is a partition, a semaphore or a topic, and
/// `key` is a key, a holder or a record body.
#[derive(Debug, PartialEq, Eq)]
struct Line {
    name: String,
    key: Bytes,
    verb: Verb,
}

impl Line {
    /// The value or the record that the line writes.
    fn written(&self) -> Option<&[u8]> {
        match &self.verb {
            Verb::Put(value, _) => Some(value),
            Verb::Append(_) => Some(&self.key),
            Verb::Get
            | Verb::Delete
            | Verb::Expire(_)
            | Verb::Expect(_)
            | Verb::Increment(..)
            | Verb::Release(_)
            | Verb::ExpectHeld(_)
            | Verb::Ack(_) => None,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Verb {
    Get,
    Put(Bytes, Expiry),
    Delete,
    Expire(Expiry),
    Expect(Expect<Bytes>),
    Increment(i64, RangeInclusive<i64>, Expiry),
    Release(Token),
    ExpectHeld(Token),
    Append(CommitOptions),
    Ack(ClaimToken),
}

/// The flags of `increment`.
#[derive(Debug, Args)]
struct IncrementFlags {
    #[arg(long, allow_negative_numbers = true)]
    min: Option<i64>,
    #[arg(long, allow_negative_numbers = true)]
    max: Option<i64>,
    #[command(flatten)]
    expiry: CounterFlags,
}

/// Commits the script and prints the values that it read.
pub(crate) async fn run(common: &Common, args: &Txn) -> Result<(), Stop> {
    // Read before connecting: typing the script may take longer than a call's timeout.
    let lines = parse(&read(args)?, args.leniency)?;
    let node = connect(common, common.timeout_or(DEADLINE)).await?;
    let acked = lines.iter().filter_map(|line| {
        let Verb::Ack(token) = &line.verb else { return None };
        Some(token)
    });
    let result_file = job_files::stage_result(&node, acked).await?;
    let found = node.transact(async |t| carry_out(t, &lines).await).await;
    // After a conflict, closing the node sends the pending aborts, so that other transactions do
    // not wait for the locks.
    drop(node.close().await);
    if let (Err(Error::Conflict(conflict)), true) = (&found, common.json) {
        let conflict = item(&conflict.partition, &conflict.key, None);
        output::json(&json!({ "committed": false, "conflict": conflict }))?;
    }
    let found = found.map_err(|error| Stop::call("txn", &error))?;
    drop(result_file.map(std::fs::remove_file));
    let reads = lines.iter().filter(|line| line.verb == Verb::Get).zip(found);
    if common.json {
        let reads = reads.map(|(line, value)| item(&line.name, &line.key, value.as_deref()));
        return output::json(&json!({ "committed": true, "reads": reads.collect::<Vec<_>>() }));
    }
    for (line, value) in reads {
        let words = [line.name.as_bytes(), &line.key].into_iter().chain(value.as_deref());
        output::line(words.map(output::show).collect::<Vec<_>>().join("\t"))?;
    }
    output::line("committed")
}

/// Runs the lines, and returns the result of each `get`.
async fn carry_out(t: &Transaction, lines: &[Line]) -> Result<Vec<Option<Bytes>>, Error> {
    let mut found = Vec::new();
    for Line { name, key, verb } in lines {
        let key = key.clone();
        match verb {
            Verb::Get => found.push(t.get(name, key).await?),
            Verb::Put(value, expiry) => t.put_with(name, key, value.clone(), *expiry),
            Verb::Delete => t.delete(name, key),
            Verb::Expire(expiry) => {
                // As in `ring kv expire`. A counter cannot be read here, and fits any valid budget.
                let increments = |it: &Line| {
                    matches!(it.verb, Verb::Increment(..)) && it.name == *name && it.key == key
                };
                if let Expiry::Evictable(evictable) = expiry
                    && !lines.iter().any(increments)
                    && let Some(value) = t.get(name, key.clone()).await?
                {
                    evictable.check_size(&key, Some(&value))?;
                }
                t.expire(name, key, *expiry);
            }
            Verb::Expect(expect) => t.expect(name, key, expect.clone()),
            Verb::Increment(by, bounds, expiry) => {
                t.increment_with(name, key, *by, bounds.clone(), *expiry);
            }
            Verb::ExpectHeld(token) => t.expect_held_as(name, key, *token),
            Verb::Release(token) => t.release_as(name, key, *token),
            Verb::Append(options) => t.append_with(name, key, options.clone())?,
            Verb::Ack(token) => t.ack(token),
        }
    }
    Ok(found)
}

fn item(partition: &str, key: &[u8], value: Option<&[u8]>) -> Value {
    let mut object = Map::from_iter([(String::from("partition"), Value::from(partition))]);
    output::put_bytes(&mut object, "key", key);
    if let Some(value) = value {
        output::put_bytes(&mut object, "value", value);
    }
    Value::from(object)
}

/// Reads the script. Returns a single string for a file or stdin, or one string per `-e` flag. A
/// quoted string cannot continue from one `-e` to the next.
fn read(args: &Txn) -> Result<Vec<String>, Stop> {
    if !args.line.is_empty() {
        return Ok(args.line.clone());
    }
    let mut bytes = Vec::new();
    if let Some(path) = args.file.as_ref().filter(|path| path.as_os_str() != "-") {
        bytes = std::fs::read(path).map_err(|e| Stop::io(path.to_string_lossy(), &e))?;
    } else {
        if io::stdin().is_terminal() {
            exit::aside("Type the lines (`ring txn --help` lists them). Ctrl-D commits.");
        }
        io::stdin().read_to_end(&mut bytes).map_err(|e| Stop::io("stdin", &e))?;
    }
    let text = text::decode(&bytes);
    Ok(vec![text.map_err(|line| mistake(line, "it is not text: save it as UTF-8"))?])
}

fn parse(texts: &[String], leniency: Leniency) -> Result<Vec<Line>, Stop> {
    let (mut lines, mut first) = (Vec::new(), 1);
    for text in texts {
        let statements = script::split(text, first).map_err(|(line, why)| mistake(line, why))?;
        for Statement { line, words, doubt } in statements {
            let parsed = parse_line(&words).map_err(|problem| match doubt {
                Some(doubt) => mistake(line, &format!("{problem}; {doubt}")),
                None => mistake(line, &problem),
            })?;
            let has_return = words.iter().any(|word| word.contains('\r'));
            let doubt = doubt.or(has_return.then_some(CARRIAGE_RETURN)).map(String::from);
            let doubt = doubt.or_else(|| broken_json(parsed.as_ref()?.written()?));
            leniency.check(doubt.map(|doubt| format!("txn: line {line}: {doubt}")))?;
            lines.extend(parsed);
        }
        first += text.split('\n').count();
    }
    if lines.is_empty() {
        return Err(Stop::new(Code::Usage, "txn: the script is empty: see `ring txn --help`"));
    }
    Ok(lines)
}

/// Parses the words of one statement. Returns `None` for an empty line.
fn parse_line(words: &[String]) -> Result<Option<Line>, String> {
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let bytes = |word: &str| Bytes::copy_from_slice(word.as_bytes());
    let number = |word: &str| word.parse::<u64>().map_err(|_| format!("{word:?} is not a number"));
    let (name, key, verb) = match words[..] {
        [] => return Ok(None),
        ["get", name, key] => (name, key, Verb::Get),
        ["put", name, key, value, ref rest @ ..] if are_flags(rest) => {
            (name, key, Verb::Put(bytes(value), parse_flags::<TtlFlags>(rest)?.expiry()?))
        }
        ["del", name, key] => (name, key, Verb::Delete),
        ["expire", name, key, ref rest @ ..] if are_flags(rest) => {
            (name, key, Verb::Expire(parse_flags::<ExpireFlags>(rest)?.expiry()?))
        }
        ["persist", name, key] => (name, key, Verb::Expire(Expiry::Never)),
        ["expect", name, key, value] => {
            (name, key, Verb::Expect(Expect::Value(Some(bytes(value)))))
        }
        ["expect-absent", name, key] => (name, key, Verb::Expect(Expect::Value(None))),
        ["expect-revision", name, key, revision] => {
            let revision = Revision(number(revision.strip_prefix('v').unwrap_or(revision))?);
            (name, key, Verb::Expect(Expect::Revision(revision)))
        }
        ["increment", name, key, by, ref rest @ ..] if are_flags(rest) => {
            let by = by.parse().map_err(|_| format!("{by:?} is not a 64-bit integer"))?;
            let IncrementFlags { min, max, expiry } = parse_flags(rest)?;
            let bounds = min.unwrap_or(i64::MIN)..=max.unwrap_or(i64::MAX);
            (name, key, Verb::Increment(by, bounds, expiry.expiry()?))
        }
        ["expect-held", name, token, holder] => {
            (name, holder, Verb::ExpectHeld(Token(number(token)?)))
        }
        ["release", name, token, holder] => (name, holder, Verb::Release(Token(number(token)?))),
        ["append", topic, body, ref rest @ ..] if are_flags(rest) => {
            let options = parse_flags::<RecordFlags>(rest)?.options();
            (topic, body, Verb::Append(options.map_err(|e| e.to_string())?))
        }
        ["ack", token] => {
            ("", "", Verb::Ack(output::parse_token(token).map_err(|e| e.to_string())?))
        }
        [verb, ..] => {
            return Err(match FORMS.iter().find(|form| form.split(' ').next() == Some(verb)) {
                Some(form) => format!("write `{form}`, and quote words that have spaces"),
                None => format!("{verb:?} is unknown: `ring txn --help` lists the lines"),
            });
        }
    };
    Ok(Some(Line { name: String::from(name), key: bytes(key), verb }))
}

fn are_flags(words: &[&str]) -> bool {
    words.first().is_none_or(|word| word.starts_with("--"))
}

/// Parses the flags at the end of a statement.
fn parse_flags<T: Args>(words: &[&str]) -> Result<T, String> {
    let parser = T::augment_args(Command::new("txn").no_binary_name(true).disable_help_flag(true));
    let flags = parser.try_get_matches_from(words).and_then(|found| T::from_arg_matches(&found));
    flags.map_err(|error| {
        let text = error.to_string();
        text.lines().next().unwrap_or_default().trim_start_matches("error: ").into()
    })
}

fn mistake(line: usize, problem: &str) -> Stop {
    Stop::new(Code::Usage, format!("txn: line {line}: {problem}"))
}

const CARRIAGE_RETURN: &str =
    "a CR becomes part of a word: if that is not intended, use one kind of line end";

const FORMS: [&str; 13] = [
    "get PARTITION KEY",
    "put PARTITION KEY VALUE",
    "del PARTITION KEY",
    "expire PARTITION KEY --ttl TIME",
    "persist PARTITION KEY",
    "increment PARTITION KEY AMOUNT",
    "expect PARTITION KEY VALUE",
    "expect-absent PARTITION KEY",
    "expect-revision PARTITION KEY REVISION",
    "expect-held SEMAPHORE TOKEN HOLDER",
    "release SEMAPHORE TOKEN HOLDER",
    "append TOPIC BODY",
    "ack TOKEN",
];

#[cfg(test)]
mod tests {
    use super::*;

    const STRICT: Leniency = Leniency { lenient: false };

    #[test]
    fn a_script_may_have_quotes_comments_and_any_line_ends() {
        let lines = parse(
            &["# it's a note\r\n\r\n put p 'a b' \"\" # why\rexpect-revision\tp k v7\n".into()],
            STRICT,
        );
        let line = |key: &'static str, verb| Line { name: "p".into(), key: key.into(), verb };
        let expect = Verb::Expect(Expect::Revision(Revision(7)));
        assert_eq!(
            lines.expect("good"),
            [line("a b", Verb::Put(Bytes::new(), Expiry::Never)), line("k", expect)]
        );
    }

    #[test]
    fn a_quote_ends_with_its_argument() {
        let stop = parse(&["get p k".into(), "put p a '".into(), "put p b '".into()], STRICT);
        assert!(matches!(&stop, Err(Stop::Error { line, .. }) if line.contains("line 2: a quote")));
    }

    #[test]
    fn a_word_that_is_not_read_as_it_was_meant_is_refused_unless_lenient() {
        for (script, expected) in [
            (r#"put users ada {"name":"Ada"}"#, "quotes inside a word"),
            (r#"put users ada ["Ada"]"#, "quotes inside a word"),
            ("put users ada {name:Ada}", "not valid JSON"),
            ("append mails '{to:ada}'", "not valid JSON"),
            (r"del files C:\temp", "a backslash"),
            ("put notes n 'a\r\nb'\n", "a CR"),
            ("expect-absent users ada\u{200b}", "invisible"),
        ] {
            let stop = parse(&[script.into()], STRICT).expect_err(script);
            let Stop::Error { code: Code::Usage, line } = &stop else { panic!("{stop:?}") };
            assert!(line.contains("line 1: ") && line.contains(expected), "{line}");
            parse(&[script.into()], Leniency { lenient: true }).expect(script);
        }
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (script, expected) in [
            ("get p k\r\nput p k two words", "line 2: write `put PARTITION KEY VALUE`"),
            ("put p k 'open", "line 1: a quote is not closed"),
            ("put p k “v”", "line 1: it has typographic quotes"),
            ("\nset p k v", "line 2: \"set\" is unknown"),
            ("release s me 1", "line 1: \"me\" is not a number"),
            ("put p k v --ttl 0", "line 1: invalid value '0' for '--ttl <TIME>'"),
            ("put p k v --max-bytes 1MiB", "line 1: --max-bytes needs --ttl or --expires-at"),
            ("increment p k 1 --max-bytes 1MiB", "line 1: --max-bytes needs --ttl"),
            ("increment p k 1 --keep-ttl", "line 1: unexpected argument '--keep-ttl'"),
            ("expire p k", "line 1: expire needs --ttl or --expires-at"),
            ("expire p k 60", "line 1: write `expire PARTITION KEY --ttl TIME`"),
            ("persist p k --ttl 1h", "line 1: write `persist PARTITION KEY`"),
            ("append t b --dedupe k", "line 1: unexpected argument '--dedupe'"),
            ("# nothing", "the script is empty"),
        ] {
            let stop = parse(&[script.into()], STRICT).expect_err(script);
            let Stop::Error { code: Code::Usage, line } = &stop else { panic!("{stop:?}") };
            assert!(line.contains(expected), "{line}");
        }
    }
}
