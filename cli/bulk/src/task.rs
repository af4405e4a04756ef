//! Reads the Celery task in a job's payload, which is a message of kombu: a JSON object with
//! `headers`, `properties`, and a `body` in base64.
//!
//! Version 2 of Celery's protocol describes the task in the headers, and its body is the list of
//! `args`, `kwargs` and the signatures that follow. Version 1 has everything in the body.
//!
//! Users' values stay JSON text, because parsing would round large numbers and reorder keys.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// A task of Celery.
#[derive(Debug, PartialEq, Eq)]
pub struct Task {
    /// The task's name. Version 1 hides it in a body that is not JSON.
    pub name: Option<String>,
    /// The task's id, which its retries share.
    pub id: String,
    /// The earliest start, as the sender wrote it.
    pub eta: Option<String>,
    /// The number of earlier retries.
    pub retries: u64,
    /// The sender's text for the arguments, which it may have abbreviated or masked.
    pub summary: Option<String>,
    /// The serialized arguments and signatures.
    pub body: Vec<u8>,
    /// The media types of the body and of its compression.
    pub format: String,
    /// The contents of the body, if it is JSON.
    pub call: Option<Call>,
}

/// The arguments of a task, and the tasks that follow it.
#[derive(Debug, PartialEq, Eq)]
pub struct Call {
    /// A JSON list.
    pub args: String,
    /// A JSON object.
    pub kwargs: String,
    /// The rest of its chain in order, and then its callbacks.
    pub successors: Vec<Successor>,
}

/// A task that a worker sends after another one.
#[derive(Debug, PartialEq, Eq)]
pub struct Successor {
    /// Celery's term for the relation: `chain`, `chord`, `link` or `link_error`.
    pub relation: &'static str,
    /// The task's name.
    pub name: String,
    /// The task's id, if it has one already.
    pub id: Option<String>,
    /// Its `args` and `kwargs`, as JSON.
    pub arguments: String,
}

/// Whether a payload has the id of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    /// It is the id of the task, of its group, or of a task that follows it.
    Yes,
    /// It is none of them, or the payload is no task.
    No,
    /// It is not in the headers, and the body is not JSON.
    Unknown,
}

impl Task {
    /// Returns `None` if the payload is not the message of a task.
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let message: Message = serde_json::from_slice(payload).ok()?;
        let body = message.body()?;
        let contents = Fields::of_body(&body);
        let (headers, properties) = (&message.headers, &message.properties);
        let own = contents.as_ref().filter(|_| headers.task.is_none()).unwrap_or(headers);
        let summary = text(headers.argsrepr).zip(text(headers.kwargsrepr));
        let format = [text(message.content_type), text(headers.compression)];
        Some(Self {
            name: text(own.task),
            id: text(own.id).or_else(|| text(properties.correlation_id))?,
            eta: text(own.eta),
            retries: own.retries.and_then(|count| count.get().parse().ok()).unwrap_or(0),
            summary: summary.map(|(args, kwargs)| format!("{args} {kwargs}")),
            format: format.into_iter().flatten().collect::<Vec<_>>().join(", "),
            call: contents.as_ref().map(Fields::call),
            body,
        })
    }

    /// Looks for the id of a result. That of a chain or a chord is the id of its last task, which
    /// is only a signature in the body until the tasks before it have run.
    pub fn find(payload: &[u8], id: &str) -> Match {
        let Ok(message) = serde_json::from_slice::<Message>(payload) else { return Match::No };
        let is_id = |value: Field| text(value).is_some_and(|text| text == id);
        let has_id = |fields: &Fields| is_id(fields.id) || is_id(fields.group);
        if has_id(&message.headers) || is_id(message.properties.correlation_id) {
            return Match::Yes;
        }
        let body = message.body().unwrap_or_default();
        let Some(contents) = Fields::of_body(&body) else { return Match::Unknown };
        // Signatures nest to any depth, and each has its id in the option `task_id`.
        let names_id = |signatures: &RawValue| {
            signatures.get().split(r#""task_id":"#).skip(1).any(|rest| {
                let mut value = serde_json::Deserializer::from_str(rest);
                String::deserialize(&mut value).is_ok_and(|text| text == id)
            })
        };
        let signatures = [contents.chain, contents.chord, contents.callbacks, contents.errbacks];
        match has_id(&contents) || signatures.into_iter().flatten().any(names_id) {
            true => Match::Yes,
            false => Match::No,
        }
    }
}

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow)]
    body: Field<'a>,
    #[serde(rename = "content-type")]
    content_type: Field<'a>,
    headers: Fields<'a>,
    properties: Fields<'a>,
}

/// The fields that Celery puts in the headers, the properties, a body or a signature.
#[derive(Default, Deserialize)]
struct Fields<'a> {
    #[serde(borrow)]
    task: Field<'a>,
    id: Field<'a>,
    group: Field<'a>,
    eta: Field<'a>,
    retries: Field<'a>,
    argsrepr: Field<'a>,
    kwargsrepr: Field<'a>,
    compression: Field<'a>,
    correlation_id: Field<'a>,
    body_encoding: Field<'a>,
    args: Field<'a>,
    kwargs: Field<'a>,
    chain: Field<'a>,
    chord: Field<'a>,
    callbacks: Field<'a>,
    errbacks: Field<'a>,
    options: Field<'a>,
    task_id: Field<'a>,
}

/// A value of any type, so that one unexpected header does not hide the others.
type Field<'a> = Option<&'a RawValue>;

impl Message<'_> {
    fn body(&self) -> Option<Vec<u8>> {
        let body = text(self.body)?;
        match text(self.properties.body_encoding).as_deref() {
            Some("base64") => STANDARD.decode(body).ok(),
            Some(_) | None => Some(body.into_bytes()),
        }
    }
}

impl<'a> Fields<'a> {
    fn of_body(body: &'a [u8]) -> Option<Self> {
        match serde_json::from_slice::<(Field, Field, Option<Self>)>(body) {
            Ok((args, kwargs, rest)) => Some(Self { args, kwargs, ..rest.unwrap_or_default() }),
            Err(_) => serde_json::from_slice(body).ok(),
        }
    }

    fn of(object: Field<'a>) -> Option<Self> {
        serde_json::from_str(object?.get()).ok()
    }

    fn list_of(list: Field<'a>) -> Vec<Self> {
        list.and_then(|list| serde_json::from_str(list.get()).ok()).unwrap_or_default()
    }

    fn call(&self) -> Call {
        // Celery takes the next task of a chain from the end of the list.
        let chain = Self::list_of(self.chain).into_iter().rev().map(|it| it.successor("chain"));
        let chord = Self::of(self.chord).map(|it| it.successor("chord"));
        let links = Self::list_of(self.callbacks).into_iter().map(|it| it.successor("link"));
        let errors = Self::list_of(self.errbacks).into_iter().map(|it| it.successor("link_error"));
        let (args, kwargs) = self.arguments();
        Call { args, kwargs, successors: chain.chain(chord).chain(links).chain(errors).collect() }
    }

    fn successor(&self, relation: &'static str) -> Successor {
        let (args, kwargs) = self.arguments();
        Successor {
            relation,
            name: text(self.task).unwrap_or_default(),
            id: Self::of(self.options).and_then(|options| text(options.task_id)),
            arguments: format!("{args} {kwargs}"),
        }
    }

    fn arguments(&self) -> (String, String) {
        let json = |field: Field, empty| readable(field.map_or(empty, RawValue::get));
        (json(self.args, "[]"), json(self.kwargs, "{}"))
    }
}

fn text(field: Field) -> Option<String> {
    serde_json::from_str(field?.get()).ok()
}

/// Python writes each character outside ASCII as an escape. This restores the characters.
fn readable(json: &str) -> String {
    let (mut shown, mut rest) = (String::with_capacity(json.len()), json);
    while let Some(start) = rest.find('"') {
        let mut strings = serde_json::Deserializer::from_str(&rest[start..]).into_iter::<String>();
        // Half of a surrogate pair is no character.
        let Some(Ok(string)) = strings.next() else { break };
        shown += &rest[..start];
        shown += &Value::from(string).to_string();
        rest = &rest[start + strings.byte_offset()..];
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn message(headers: Value, body: &[u8]) -> Vec<u8> {
        let message = json!({
            "body": STANDARD.encode(body),
            "content-type": "application/json",
            "headers": headers,
            "properties": { "correlation_id": "own", "body_encoding": "base64" },
        });
        message.to_string().into_bytes()
    }

    fn headers() -> Value {
        json!({
            "task": "add", "id": "own", "group": "all", "retries": 2, "eta": null,
            "argsrepr": "(1,)", "kwargsrepr": "{}",
        })
    }

    const CHAIN: &[u8] = br#"[[], {"task_id": "argument"}, {"chord": null, "chain": [
        {"task": "third", "args": [3], "kwargs": {}, "options": {"task_id": "last"}},
        {"task": "celery.group", "kwargs": {"tasks": [{"options": {"task_id":"nested"}}]}}]}]"#;

    #[test]
    fn arguments_keep_their_numbers_and_their_order() {
        let body = br#"[[123456789012345678901234567890, "\u00e9\"\n"], {"b": 1.0, "a": 2}, null]"#;
        let task = Task::parse(&message(headers(), body)).expect("a task");
        assert_eq!((task.name.as_deref(), &*task.id, task.retries), (Some("add"), "own", 2));
        let call = task.call.expect("the body is JSON");
        assert_eq!(call.args, r#"[123456789012345678901234567890, "é\"\n"]"#);
        assert_eq!(call.kwargs, r#"{"b": 1.0, "a": 2}"#);
        assert_eq!(readable(r#"["\u00e9", "\ud800"]"#), r#"["é", "\ud800"]"#);
    }

    #[test]
    fn a_chain_is_listed_in_the_order_in_which_it_runs() {
        let call = Task::parse(&message(headers(), CHAIN)).and_then(|task| task.call);
        let successors = call.expect("the body is JSON").successors;
        let [second, third] = &successors[..] else { panic!("{successors:?}") };
        assert_eq!((&*second.name, &*third.name), ("celery.group", "third"));
        assert_eq!((third.id.as_deref(), &*third.arguments), (Some("last"), "[3] {}"));
    }

    #[test]
    fn version_1_has_the_task_in_its_body() {
        let body = br#"{"task": "add", "id": "own", "args": [1], "eta": "2030-01-01T00:00:00"}"#;
        let task = Task::parse(&message(json!({}), body)).expect("a task");
        assert_eq!(task.name.as_deref(), Some("add"));
        assert_eq!(task.eta.as_deref(), Some("2030-01-01T00:00:00"));
        assert_eq!(task.call.expect("the body is JSON").args, "[1]");
    }

    #[test]
    fn a_body_that_is_not_json_leaves_the_summary() {
        let payload = message(headers(), b"\x80\x04pickle");
        let task = Task::parse(&payload).expect("a task");
        assert_eq!((task.call, task.summary.as_deref()), (None, Some("(1,) {}")));
        assert_eq!(Task::find(&payload, "own"), Match::Yes);
        assert_eq!(Task::find(&payload, "last"), Match::Unknown);
    }

    #[test]
    fn only_the_ids_of_results_match() {
        let payload = message(headers(), CHAIN);
        for id in ["own", "all", "last", "nested"] {
            assert_eq!(Task::find(&payload, id), Match::Yes, "{id}");
        }
        for id in ["", "ow", "add", "argument"] {
            assert_eq!(Task::find(&payload, id), Match::No, "{id}");
        }
    }

    #[test]
    fn other_payloads_are_no_tasks() {
        for payload in [&b""[..], b"own", b"[]", br#"{"id": "own"}"#, b"\xff"] {
            assert_eq!((Task::parse(payload), Task::find(payload, "own")), (None, Match::No));
        }
    }
}
