//! The size of a response, which counts towards the memory limits on queued responses.

use bytes::Bytes;

use super::command::{Answer, Changed, Page};
use super::expiries::{ExpiringAnswer, ExpiringKeys};
use super::kv::query::KeyAnswer;
use super::semaphore::command::{Holder, SemaphoreAnswer, SemaphoreInfo};
use super::topic::query::{Offer, ProcInfo, RecordPage, TopicAnswer, size_of_records};
use crate::ids::Revision;

impl Answer {
    /// Estimates the memory that the response holds, without reading keys or values.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Value(value) => value.as_ref().map_or(0, |(value, _)| value.len()),
            Self::Page(page) => size_of_page(page),
            Self::Changes { changes, .. } => size_of_changes(changes),
            Self::Expiring(answer) => expiring(answer),
            Self::Transactions(open) => {
                let keys =
                    open.locked.iter().map(|l| size_of_val(l) + l.partition.len() + l.key.len());
                size_of_val(&*open.in_doubt) + keys.sum::<usize>()
            }
            Self::Semaphore(answer) => {
                let holder = |h: &Holder| size_of_val(h) + h.holder.len() + h.value.len();
                let info = |info: &SemaphoreInfo| {
                    size_of_val(info)
                        + info.name.len()
                        + info.holders.iter().map(holder).sum::<usize>()
                };
                match &**answer {
                    SemaphoreAnswer::Info(found) => found.as_ref().map_or(0, info),
                    SemaphoreAnswer::Leader(leader) => leader.as_ref().map_or(0, holder),
                    SemaphoreAnswer::Busiest(all) | SemaphoreAnswer::InUse(all) => {
                        all.iter().map(info).sum()
                    }
                    SemaphoreAnswer::Held { .. }
                    | SemaphoreAnswer::Waiting
                    | SemaphoreAnswer::Over => 0,
                }
            }
            Self::Topic(answer) => size_of_val(&**answer) + topic(answer),
            Self::Key(answer) => keys(answer),
            Self::Pairs { pairs, .. } => pairs.len(),
            Self::Described(it) => size_of_val(&**it) + size_of_val(&*it.voters),
            Self::Budgeted(it) => {
                size_of_val(&**it) + size_of_val(&*it.description.voters) + it.extensions.weight()
            }
            Self::NoCursor | Self::Info(_) | Self::Compacted { .. } => 0,
        }
    }
}

fn size_of_page(page: &Page) -> usize {
    page.items.iter().map(|item| size_of_val(item) + item.0.len() + item.1.len()).sum()
}

fn size_of_changes(changes: &[Changed]) -> usize {
    let value = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
    changes.iter().map(|c| size_of_val(c) + c.key.len() + value(&c.value)).sum()
}

fn size_of_values(values: &[Option<(Bytes, Revision)>]) -> usize {
    size_of_val(values) + values.iter().flatten().map(|(v, _)| v.len()).sum::<usize>()
}

fn expiring(answer: &ExpiringAnswer) -> usize {
    let keys = match &answer.keys {
        ExpiringKeys::Values(values) => size_of_values(values),
        ExpiringKeys::Page(page) => size_of_page(page),
        ExpiringKeys::Changes { changes, .. } => size_of_changes(changes),
    };
    keys + size_of_val(&*answer.expiries.ends) + answer.extensions.weight()
}

fn keys(answer: &KeyAnswer) -> usize {
    match answer {
        KeyAnswer::Values(values) => size_of_values(values),
        KeyAnswer::Names { names, next } => {
            size_of_val(&**names) + names.iter().chain(next).map(Bytes::len).sum::<usize>()
        }
        KeyAnswer::Ttl { .. } | KeyAnswer::TooLarge => 0,
        KeyAnswer::EvictableTtl { extensions, .. } => extensions.weight(),
    }
}

fn topic(answer: &TopicAnswer) -> usize {
    let (records, page) = (size_of_records, RecordPage::size);
    let names = |proc: &ProcInfo| proc.topic.len() + proc.name.len();
    match answer {
        TopicAnswer::Logs { logs, .. } | TopicAnswer::Offer(Offer { logs, .. }) => {
            records(logs, &[])
        }
        TopicAnswer::Offered { offer, headers, .. } => records(&offer.logs, headers),
        TopicAnswer::Records { page: its, .. } => page(its),
        TopicAnswer::Claims { claims, .. } => {
            claims.iter().map(|claim| size_of_val(claim) + page(&claim.page)).sum()
        }
        TopicAnswer::Granted { claims, .. } => {
            claims.iter().map(|granted| size_of_val(granted) + page(&granted.0.page)).sum()
        }
        TopicAnswer::Described(all) => {
            all.iter().map(|t| size_of_val(t) + t.info.topic.len()).sum()
        }
        TopicAnswer::Topics(all) => all.iter().map(|t| size_of_val(t) + t.topic.len()).sum(),
        TopicAnswer::Procs(all) => all.iter().map(|p| size_of_val(p) + names(p)).sum(),
        TopicAnswer::Statuses(all) | TopicAnswer::Worst { procs: all, .. } => {
            all.iter().map(|p| size_of_val(p) + names(&p.info)).sum()
        }
        TopicAnswer::Job(answer) => answer.size(),
        TopicAnswer::Topic(_)
        | TopicAnswer::Idle(_)
        | TopicAnswer::Proc(_)
        | TopicAnswer::Found(_)
        | TopicAnswer::Again
        | TopicAnswer::Shared(_)
        | TopicAnswer::Status(_)
        | TopicAnswer::Schedule(_)
        | TopicAnswer::Diagnosis(..)
        | TopicAnswer::WasCancelled(_)
        | TopicAnswer::Refused(_) => 0,
    }
}
