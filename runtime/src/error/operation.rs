//! The name of a call and of its *subject* (the object that it acts on), for error messages and log
//! output.

use std::fmt::{self, Write as _};

use bytes::Bytes;
use ring_core::call::{Action, KeyAction, SemaphoreAction, TopicAction, TransactionAction};
use ring_core::error::ErrorKind;
use ring_core::shard::kv::command::KeyCommand;
use ring_core::shard::semaphore::command::Want;
use ring_core::shard::topic::command::{Ending, ProcOp, TopicCommand, TopicOp};
use ring_core::shard::topic::query::TopicQuery;
use ring_core::shard::transaction::command::Op;

/// A call and its subject, displayed as `put in "users"`. Bindings and commands use it as the
/// prefix of an error message.
///
/// Names are escaped, and truncated after 48 bytes. An `Operation` is created for every call, so it
/// does not allocate and is formatted only when the call fails.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    call: &'static str,
    subject: Option<Name>,
    /// Whether the call has further subjects, as a transaction may.
    has_others: bool,
    /// The first ref among the jobs that a transaction adds.
    reference: Option<Name>,
    has_other_refs: bool,
}

/// The first bytes of a name, stored inline.
#[derive(Clone, Copy, Debug)]
struct Name {
    bytes: [u8; NAME_BYTES_MAX],
    /// The length of the whole name, or 255 if it is longer.
    len: u8,
}

impl Operation {
    /// A call with a subject: `Operation::on("put in", "users")`.
    #[must_use]
    pub fn on(call: &'static str, subject: impl AsRef<[u8]>) -> Self {
        Self { subject: Some(Name::new(subject.as_ref())), ..Self::new(call) }
    }

    /// A call without a subject.
    #[must_use]
    pub fn new(call: &'static str) -> Self {
        Self { call, subject: None, has_others: false, reference: None, has_other_refs: false }
    }

    /// A call with several subjects. It is named after the first.
    #[must_use]
    pub fn on_all<'a>(call: &'static str, subjects: impl IntoIterator<Item = &'a Bytes>) -> Self {
        let mut subjects = subjects.into_iter();
        let Some(first) = subjects.next() else { return Self::new(call) };
        Self { has_others: subjects.any(|other| other != first), ..Self::on(call, first) }
    }

    /// The call that `Node::submit` makes with these arguments.
    #[must_use]
    pub fn of(partition: &str, action: &Action) -> Self {
        let call = match action {
            Action::Put { .. } => "put in",
            Action::Delete { .. } => "delete in",
            Action::CompareAndSet { .. } => "compare-and-set in",
            Action::Batch { .. } => "batch in",
            Action::Get { .. } => "get in",
            Action::Scan { .. } | Action::ScanNext { .. } | Action::ScanClose { .. } => "scan of",
            Action::Watch { .. } => "watch of",
            Action::Info => "info of",
            Action::Key(action) => match action {
                KeyAction::Write(KeyCommand::Put { .. }) => "put in",
                KeyAction::Write(KeyCommand::CompareAndSet { .. }) => "compare-and-set in",
                KeyAction::Write(KeyCommand::Batch { .. }) => "batch in",
                KeyAction::Write(KeyCommand::Increment { .. }) => "increment in",
                KeyAction::Write(KeyCommand::Expire { .. }) => "expire in",
                KeyAction::Ttl { .. } => "read of a TTL in",
                KeyAction::GetMany { .. } => "get of many keys in",
                KeyAction::GetExpiring { .. } => "read of expiries in",
                KeyAction::Keys { .. } => "list of keys in",
                KeyAction::Partitions { .. } => return Self::new("list of partitions"),
            },
            Action::Semaphore(action) => return Self::of_semaphore(partition, action),
            Action::Topic(action) => return Self::of_topic(partition, action),
            Action::Transaction(TransactionAction::Commit { ops }) => {
                return Self::of_commit(ops).with_refs(refs_of(ops));
            }
            Action::Transaction(TransactionAction::Open { .. }) => {
                return Self::new("list of open transactions");
            }
            Action::Backup { .. } => return Self::new("backup"),
            Action::Status { member } => return Self::on("status of member", member.to_string()),
            Action::Leave { member, .. } => return Self::on("leave of member", member.to_string()),
            Action::Replication => return Self::new("read of the number of replicas"),
            Action::SetReplication { .. } => return Self::new("change of the number of replicas"),
        };
        Self::on(call, partition)
    }

    /// A request for a permit, a lock or a leadership.
    #[must_use]
    pub fn acquire(name: &str, want: Want) -> Self {
        let call = match want {
            Want::Permit { .. } => "acquire of semaphore",
            Want::Shared | Want::Exclusive => "acquire of lock",
            Want::Lead => "elect in election",
            Want::Life => "acquire of",
        };
        Self::on(call, name)
    }

    /// Records the refs of the jobs that a transaction adds, for [`Operation::message`].
    pub(crate) fn with_refs<'a>(self, refs: impl IntoIterator<Item = &'a Bytes>) -> Self {
        let mut refs = refs.into_iter();
        let reference = refs.next().map(|first| Name::new(first));
        Self { reference, has_other_refs: refs.next().is_some(), ..self }
    }

    /// The message for a failure of this call, given the error's text and, if known, its kind. The
    /// text of [`ErrorKind::NameTaken`] covers both refs and procs, so it is replaced if the call
    /// has a ref.
    #[doc(hidden)]
    #[must_use]
    pub fn message(&self, kind: Option<ErrorKind>, text: &str) -> String {
        match self.reference.filter(|_| kind == Some(ErrorKind::NameTaken)) {
            None => format!("{self}: {text}"),
            // The shard does not report which ref it has refused.
            Some(name) if self.has_other_refs => format!(
                "{self}: the ref \"{name}\" or a later one is taken, or is given twice: get the \
                 jobs by ref, or remove them, in any queue of the topic"
            ),
            Some(name) => format!(
                "{self}: the ref \"{name}\" is taken: the job was added before, so get it by that \
                 ref, or remove it, in any queue of the topic"
            ),
        }
    }

    fn of_semaphore(name: &str, action: &SemaphoreAction) -> Self {
        let call = match action {
            SemaphoreAction::Acquire { want, .. } => return Self::acquire(name, *want),
            SemaphoreAction::Create { .. } => "create of semaphore",
            SemaphoreAction::Destroy => "destroy of semaphore",
            SemaphoreAction::Resize { .. } => "resize of semaphore",
            SemaphoreAction::Read => "read of the holders of",
            SemaphoreAction::Renew { .. } => "renew of a lease on",
            SemaphoreAction::Release { .. } => "release of a lease on",
            SemaphoreAction::Leader { .. } => "observe of election",
            SemaphoreAction::ReleaseAll => return Self::new("release of all leases"),
            SemaphoreAction::Cancel(_) => return Self::new("cancellation of an acquire"),
            SemaphoreAction::Busiest { .. } | SemaphoreAction::InUse { .. } => {
                return Self::new("list of semaphores");
            }
        };
        Self::on(call, name)
    }

    fn of_topic(topic: &str, action: &TopicAction) -> Self {
        match action {
            TopicAction::Write(TopicCommand::Commit { .. } | TopicCommand::Publish { .. }) => {
                Self::on("commit to topic", topic)
            }
            TopicAction::Write(TopicCommand::Cancel(_) | TopicCommand::CancelAndFree(_)) => {
                Self::on("cancel in topic", topic)
            }
            TopicAction::Write(TopicCommand::Delete) => Self::on("delete of topic", topic),
            TopicAction::Write(TopicCommand::Collect(_)) => Self::on("gc of topic", topic),
            TopicAction::Write(TopicCommand::Retain(_) | TopicCommand::RetainFinished(_)) => {
                Self::on("retain of topic", topic)
            }
            TopicAction::Ask { query, shard } => match query {
                TopicQuery::Range { .. } | TopicQuery::Page { .. } => {
                    Self::on("range of topic", topic)
                }
                TopicQuery::Tail { .. } | TopicQuery::Follow { .. } => {
                    Self::on("tail of topic", topic)
                }
                TopicQuery::Info | TopicQuery::Describe | TopicQuery::WasCancelled { .. } => {
                    Self::on("info of topic", topic)
                }
                TopicQuery::Schedule => Self::on("read of the schedule of topic", topic),
                TopicQuery::LastAttempt { name, .. } => Self::on("reclaim for proc", name),
                TopicQuery::Next { name, .. }
                | TopicQuery::Poll { name, .. }
                | TopicQuery::Granted { name, .. }
                | TopicQuery::Claims { name, .. } => Self::on("claim from proc", name),
                TopicQuery::Proc { name, waits: true } => Self::on("wait for proc", name),
                TopicQuery::Proc { name, waits: false }
                | TopicQuery::Inspect { name }
                | TopicQuery::Diagnose { name } => Self::on("inspect of proc", name),
                TopicQuery::Job { .. } if shard.is_some() => Self::new("list of queues"),
                TopicQuery::Job { .. } => Self::on("read of queue", topic),
                TopicQuery::Find => Self::on("lookup of proc", topic),
                TopicQuery::Topics | TopicQuery::DescribeAll => Self::new("list of topics"),
                TopicQuery::WorstProcs { .. } => Self::new("list of procs"),
                TopicQuery::Procs { .. } | TopicQuery::InspectAll { .. } if shard.is_some() => {
                    Self::new("list of procs")
                }
                TopicQuery::Procs { .. } | TopicQuery::InspectAll { .. } => {
                    Self::on("list of procs of topic", topic)
                }
            },
            TopicAction::Proc { name, op } => Self::of_proc(name, op),
            TopicAction::Fail { name, .. } => Self::on("reclaim for proc", name),
            TopicAction::Job { command, .. } if command.appends() => {
                Self::on("add to queue", topic)
            }
            TopicAction::Job { .. } => Self::on("change of queue", topic),
            TopicAction::Extend { name, .. } => Self::on("extend for proc", name),
            TopicAction::ClaimWith { wish: request, .. } => {
                Self::on_all("claim from proc", request.procs.iter().map(|proc| &proc.name))
            }
            TopicAction::Cancel(_) | TopicAction::Close => Self::new("cancel of claims"),
        }
    }

    fn of_proc(name: &[u8], op: &ProcOp<Bytes>) -> Self {
        let call = match op {
            ProcOp::Create { .. } | ProcOp::Configure { creates: true, .. } => "create of proc",
            ProcOp::Configure { creates: false, .. } => "update of proc",
            ProcOp::Seek(_) => "seek of proc",
            ProcOp::Destroy => "destroy of proc",
            ProcOp::Disable => "disable of proc",
            ProcOp::Resume => "resume of proc",
            ProcOp::Keep => "renew of proc",
            ProcOp::Claim { .. } => "claim from proc",
            ProcOp::Ack(_) | ProcOp::End { ending: Ending::Ack, .. } => "ack for proc",
            ProcOp::Reclaim(_)
            | ProcOp::Bury(_)
            | ProcOp::StoreError(_)
            | ProcOp::End { ending: Ending::Fail { .. } | Ending::Bury, .. } => "reclaim for proc",
            ProcOp::Return { .. } | ProcOp::End { ending: Ending::Return, .. } => {
                "give-back of a claim to proc"
            }
        };
        Self::on(call, name)
    }

    /// Names a transaction. An ack, or a commit to several topics, is implemented as a transaction,
    /// but is named after the call that the application made.
    fn of_commit(ops: &[Op<Bytes>]) -> Self {
        let subjects = ops.iter().map(|op| match op {
            Op::Expect { partition, .. }
            | Op::ExpectRange { partition, .. }
            | Op::Put { partition, .. }
            | Op::PutWith { partition, .. }
            | Op::Increment { partition, .. }
            | Op::IncrementWith { partition, .. }
            | Op::Expire { partition, .. }
            | Op::Delete { partition, .. } => partition,
            Op::Release { name, .. } | Op::ExpectHeld { name, .. } => name,
            Op::Topic { topic, .. } => topic,
        });
        match ops.split_first() {
            None => Self::new("transaction"),
            Some((Op::Topic { op: TopicOp::Proc { name, op }, .. }, rest))
                if rest.iter().all(Op::is_append) =>
            {
                Self::of_proc(name, op)
            }
            Some(_) if ops.iter().all(Op::is_append) => Self::on_all("commit to topic", subjects),
            Some(_) => Self::on_all("transaction on", subjects),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.call)?;
        let Some(subject) = &self.subject else { return Ok(()) };
        write!(f, " \"{subject}\"{}", if self.has_others { " and others" } else { "" })
    }
}

impl Name {
    fn new(name: &[u8]) -> Self {
        let mut bytes = [0; NAME_BYTES_MAX];
        let kept = name.len().min(NAME_BYTES_MAX);
        bytes[..kept].copy_from_slice(&name[..kept]);
        Self { bytes, len: name.len().try_into().unwrap_or(u8::MAX) }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let len = usize::from(self.len);
        let is_truncated = len > NAME_BYTES_MAX;
        let mut pieces = Vec::new();
        for chunk in self.bytes[..len.min(NAME_BYTES_MAX)].utf8_chunks() {
            pieces.extend(chunk.valid().chars().map(|char| match char {
                '\'' => char.to_string(),
                _ => char.escape_debug().to_string(),
            }));
            pieces.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
        }
        // Escaping makes a name longer, so the length limit also applies to the escaped output.
        let mut written = 0;
        for piece in pieces {
            written += piece.len();
            if written > NAME_BYTES_MAX {
                return f.write_char('…');
            }
            f.write_str(&piece)?;
        }
        if is_truncated { f.write_char('…') } else { Ok(()) }
    }
}

fn refs_of(ops: &[Op<Bytes>]) -> impl Iterator<Item = &Bytes> {
    let additions = ops.iter().filter_map(|op| {
        let Op::Topic { op: TopicOp::Add { jobs, .. }, .. } = op else { return None };
        Some(jobs)
    });
    additions.flatten().filter_map(|job| job.reference.as_ref())
}

/// The maximum length of a displayed name. It leaves room for the cause and the outcome in the
/// 240-byte message of a `ring_error_t`.
const NAME_BYTES_MAX: usize = 48;

#[cfg(test)]
mod tests {
    use ring_core::shard::topic::command::TopicError;
    use ring_core::shard::topic::id::{ClaimId, ClaimToken};
    use ring_core::shard::topic::job::command::NewJob;

    use super::*;
    use crate::error::Error;

    fn shown(name: impl AsRef<[u8]>) -> String {
        Operation::on("put in", name).to_string()
    }

    #[test]
    fn names_are_escaped() {
        assert_eq!(shown("ada's café"), "put in \"ada's café\"");
        assert_eq!(shown("a\"\\\n\0\x1b\u{202e}"), r#"put in "a\"\\\n\0\u{1b}\u{202e}""#);
        assert_eq!(shown(b"a\xffb"), r#"put in "a\xffb""#);
    }

    #[test]
    fn names_are_truncated_between_characters() {
        let full = "a".repeat(48);
        assert_eq!(shown(&full), format!("put in \"{full}\""));
        assert_eq!(shown("a".repeat(49)), format!("put in \"{full}…\""));
        assert_eq!(shown(format!("{}é", &full[1..])), format!("put in \"{}…\"", &full[1..]));
        assert_eq!(shown([0x1b; 9]), format!("put in \"{}…\"", "\\u{1b}".repeat(8)));
    }

    #[test]
    fn a_taken_ref_is_named() {
        let message = |refs: &[&str], error: TopicError| {
            let jobs = refs.iter().map(|name| {
                let mut job = NewJob::default();
                job.reference = Some(Bytes::copy_from_slice(name.as_bytes()));
                job
            });
            let op = TopicOp::Add { ms: None, name: "p".into(), jobs: jobs.collect() };
            let ops = vec![Op::Topic { topic: "q".repeat(249).into(), op }];
            let action = Action::Transaction(TransactionAction::Commit { ops });
            let error = Error::from(error);
            Operation::of("", &action).message(Some(error.kind()), &error.to_string())
        };
        let one = message(&["a\n"], TopicError::NameTaken);
        assert!(one.contains(r#"the ref "a\n" is taken"#) && !one.contains("proc"), "{one}");
        let many = message(&[&"a".repeat(255), "b"], TopicError::NameTaken);
        assert!(many.contains("a…\" or a later one") && many.len() < 240, "{many}");
        assert!(message(&[], TopicError::NameTaken).contains("proc"));
        assert!(message(&["a"], TopicError::Full).ends_with(&TopicError::Full.to_string()));
    }

    #[test]
    fn a_transaction_is_named_after_what_it_does() {
        let shown = |ops| {
            Operation::of("", &Action::Transaction(TransactionAction::Commit { ops })).to_string()
        };
        let delete = |name: &'static str| Op::Delete { partition: name.into(), key: Bytes::new() };
        let append = |name: &'static str| Op::Topic {
            topic: name.into(),
            op: TopicOp::Append { ms: None, bodies: Vec::new() },
        };
        let ack = |ClaimToken { topic, name, id }| Op::Topic {
            topic,
            op: TopicOp::Proc { name, op: ProcOp::Ack(id) },
        };
        let token =
            ClaimToken { topic: "t".into(), name: "p".into(), id: ClaimId { proc: 1, number: 1 } };
        assert_eq!(shown(Vec::new()), "transaction");
        assert_eq!(shown(vec![delete("a"), delete("a")]), "transaction on \"a\"");
        assert_eq!(shown(vec![delete("a"), append("t")]), "transaction on \"a\" and others");
        assert_eq!(shown(vec![append("t"), append("u")]), "commit to topic \"t\" and others");
        assert_eq!(shown(vec![ack(token), append("u")]), "ack for proc \"p\"");
    }
}
