//! The checks of a journal. Keys and transactions go to the history checkers of `sim`, for which a
//! call that reports "no effect" must have had none.

#![expect(clippy::wildcard_enum_match_arm, reason = "each check reads its own events")]

mod queue;

use std::collections::{BTreeMap, BTreeSet};

use sim::check::history::{Done, Key, Op, Recorder};
use sim::check::{Access, Checker, Durable, Linearizable, Lists, Verdict};

use crate::journal::{CONCURRENCY, Call, Entry, Event};

type Found = Result<(), String>;

/// Returns the first violation. Shared members have no handlers, so their runs have no requests.
pub(crate) fn check(entries: &[Entry], has_requests: bool) -> Found {
    let calls = Calls::of(entries);
    check_histories(entries, &calls)?;
    check_watches(entries, &calls)?;
    check_leases(entries)?;
    check_observer(entries)?;
    check_requests(entries, &calls)?;
    check_runs(entries, &calls)?;
    check_output(entries, &calls)?;
    queue::check(entries, &calls)?;
    check_progress(entries, &calls, has_requests)
}

/// The calls by their ids.
struct Calls<'a>(BTreeMap<u64, Record<'a>>);

struct Record<'a> {
    call: Call,
    /// Whether the call began after [`Event::Calm`].
    is_calm: bool,
    /// `None` if its program crashed first.
    end: Option<&'a Event>,
}

impl<'a> Calls<'a> {
    fn of(entries: &'a [Entry]) -> Self {
        let (mut calls, mut is_calm) = (BTreeMap::new(), false);
        for Entry { event, .. } in entries {
            match *event {
                Event::Calm => is_calm = true,
                Event::Call { id, call } => {
                    _ = calls.insert(id, Record { call, is_calm, end: None })
                }
                Event::Ok { id, .. } | Event::Failed { id, .. } => {
                    calls.entry(id).and_modify(|record| record.end = Some(event));
                }
                _ => {}
            }
        }
        Self(calls)
    }
}

impl Record<'_> {
    fn result(&self) -> Option<&[Vec<u64>]> {
        let Event::Ok { result, .. } = self.end? else { return None };
        Some(result)
    }

    fn had_no_effect(&self) -> bool {
        matches!(self.end, Some(Event::Failed { is_unknown: false, .. }))
    }
}

fn check_histories(entries: &[Entry], Calls(calls): &Calls<'_>) -> Found {
    let (keys, mut lists) = (Recorder::default(), Lists::default());
    let (mut processes, mut transactions) = (BTreeMap::new(), BTreeMap::new());
    let key = |number: u64| Key::new("keys", &number.to_string());
    for Entry { at, event } in entries {
        let (Event::Call { id, .. } | Event::Ok { id, .. } | Event::Failed { id, .. }) = *event
        else {
            continue;
        };
        let record = &calls[&id];
        let mut invoke =
            |op| keys.invoke(*at, *processes.entry(id).or_insert(keys.process()), None, op);
        match (event, record.call) {
            (Event::Call { .. }, Call::Put(at)) => {
                invoke(Op::Put { key: key(at), value: id.into() })
            }
            (Event::Call { .. }, Call::Get(at)) => invoke(Op::Get { key: key(at), local: false }),
            (Event::Ok { result, .. }, Call::Put(_)) => {
                keys.ok(*at, processes[&id], Done::Written { revision: Some(result[0][0]) });
            }
            (Event::Ok { result, .. }, Call::Get(_)) => {
                let value = result.first().map(|found| (found[0].into(), Some(found[1])));
                keys.ok(*at, processes[&id], Done::Value(value));
            }
            (_, Call::Put(_) | Call::Get(_)) if record.had_no_effect() => {
                keys.fail(*at, processes[&id], "")
            }
            (_, Call::Put(_) | Call::Get(_)) => keys.info(*at, processes[&id], ""),
            (_, Call::Append(first, second)) => {
                let number = *transactions.entry(id).or_insert_with(|| lists.begin());
                if record.end.is_none() || !matches!(event, Event::Call { .. }) {
                    let reads =
                        [first, second].into_iter().zip(record.result().unwrap_or_default());
                    let reads = reads.map(|(list, elements)| Access::Read(list, elements.clone()));
                    let committed =
                        record.result().map(|_| true).or(record.had_no_effect().then_some(false));
                    lists.end(
                        number,
                        committed,
                        reads.chain([Access::Append(second, id)]).collect(),
                    );
                }
            }
            (_, Call::Request(_) | Call::Commit | Call::Add { .. }) => {}
        }
    }
    let history = keys.history();
    let verdicts =
        [Linearizable::default().check(&history), Durable.check(&history), lists.check()];
    verdicts.iter().find(|verdict| !verdict.is_ok()).map(Verdict::to_string).map_or(Ok(()), Err)
}

/// From its first change on, a watch reports every put once, in order, and nothing else.
fn check_watches(entries: &[Entry], Calls(calls): &Calls<'_>) -> Found {
    let puts = calls.iter().filter(|(_, record)| matches!(record.call, Call::Put(_)));
    let puts: BTreeMap<u64, u64> =
        puts.filter_map(|(id, it)| Some((it.result()?[0][0], *id))).collect();
    let mut last = BTreeMap::new();
    for entry in entries {
        let Event::Change { watch, revision, value } = entry.event else { continue };
        let is_written = calls.get(&value).is_some_and(|put| !put.had_no_effect());
        let is_next = last.insert(watch, revision).is_none_or(|before| {
            before < revision && puts.range(before + 1..revision).next().is_none()
        });
        if !is_written || !is_next || puts.get(&revision).is_some_and(|put| *put != value) {
            return Err(format!("a watch has skipped, repeated or invented a change: {entry:?}"));
        }
    }
    Ok(())
}

/// The spans for which two programs were given one permit do not overlap, and tokens rise.
fn check_leases(entries: &[Entry]) -> Found {
    struct Span<'a> {
        entry: &'a Entry,
        ids: (u64, u64),
        token: u64,
        until: u64,
    }
    let mut latest: BTreeMap<&str, Span<'_>> = BTreeMap::new();
    let mut closing = BTreeSet::new();
    for entry in entries {
        let ends = |span: &Span<'_>| match entry.event {
            Event::Released { id } => span.ids.0 == id,
            Event::Closing { life } => span.ids.1 == life,
            _ => false,
        };
        latest.values_mut().filter(|span| ends(span)).for_each(|span| span.until = 0);
        match entry.event {
            Event::Closing { life } => drop(closing.insert(life)),
            Event::Held { id, life, ref name, token, left } if left > 0 => {
                let mut until = if closing.contains(&life) { 0 } else { entry.at + left };
                match latest.get(name.as_str()) {
                    Some(own) if own.ids.0 == id => until = until.max(own.until),
                    Some(other) if other.until > entry.at || other.token >= token => {
                        return Err(format!(
                            "two holders of one permit: {:?} and {entry:?}",
                            other.entry
                        ));
                    }
                    _ => {}
                }
                latest.insert(name, Span { entry, ids: (id, life), token, until });
            }
            _ => {}
        }
    }
    Ok(())
}

/// An observer may skip a leader, for example during a failover, but not most of those that last.
fn check_observer(entries: &[Entry]) -> Found {
    let (mut elected, mut lasting, mut observed) =
        (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
    for entry in entries.iter().skip_while(|entry| !matches!(entry.event, Event::Calm)) {
        match &entry.event {
            Event::Observed { token } => _ = observed.insert(token),
            Event::Held { name, token, left: 1.., .. } if name == "election" => {
                let since = *elected.entry(token).or_insert(entry.at);
                lasting.extend((entry.at >= since + 500).then_some(token));
            }
            _ => {}
        }
    }
    let missed = lasting.difference(&observed).count();
    if missed > 1 + lasting.len() / 4 {
        return Err(format!("an observer has missed {missed} of {} leaders", lasting.len()));
    }
    Ok(())
}

/// A clean close fails no request, and a request that had no effect has reached no handler.
fn check_requests(entries: &[Entry], Calls(calls): &Calls<'_>) -> Found {
    let mut handled = BTreeMap::new();
    for entry in entries {
        if let Event::Handled { request } = entry.event {
            *handled.entry(request).or_insert(0) += 1;
        }
    }
    for (id, record) in calls {
        let Call::Request(is_once) = record.call else { continue };
        let (count, end) = (handled.get(id).copied().unwrap_or(0), record.end);
        if record.is_calm && record.result().is_none() {
            return Err(format!(
                "a request has failed although another member could serve it: {end:?}"
            ));
        }
        let least = u32::from(record.result().is_some());
        let most = if record.had_no_effect() {
            0
        } else if is_once {
            1
        } else {
            u32::MAX
        };
        if !(least..=most).contains(&count) {
            return Err(format!("request {id} was handled {count} times, and ended with {end:?}"));
        }
    }
    Ok(())
}

/// A worker keeps to its concurrency: no handler of the suite runs long enough to be abandoned.
/// Without crashes, pauses and partitions, a job is charged only for attempts that began.
fn check_runs(entries: &[Entry], Calls(calls): &Calls<'_>) -> Found {
    let (mut running, mut attempts) = (BTreeMap::new(), BTreeMap::new());
    for entry in entries {
        match entry.event {
            Event::Ran { id } => drop(running.remove(&id)),
            Event::Run { id, life, job, charged } => {
                running.insert(id, life);
                if running.values().filter(|its| **its == life).count() > CONCURRENCY {
                    return Err(format!("a worker exceeds its concurrency: {entry:?}"));
                }
                let begun = attempts.entry(job).or_insert(0);
                if calls[&job].is_calm && charged > *begun {
                    return Err(format!(
                        "a job is charged for more than {begun} attempts: {entry:?}"
                    ));
                }
                *begun += 1;
            }
            _ => {}
        }
    }
    Ok(())
}

/// The output of each job appears once, and that of a commit without effect never.
fn check_output(entries: &[Entry], Calls(calls): &Calls<'_>) -> Found {
    let Some(Entry { event: Event::Output { jobs }, .. }) = entries.last() else {
        return Err(String::from("the journal does not end with the output"));
    };
    for (id, record) in calls.iter().filter(|(_, record)| matches!(record.call, Call::Commit)) {
        let count = jobs.iter().filter(|job| *job == id).count();
        if !(usize::from(record.result().is_some())..=usize::from(!record.had_no_effect()))
            .contains(&count)
        {
            return Err(format!("job {id} has {count} outputs after {:?}", record.end));
        }
    }
    Ok(())
}

/// A run in which everything fails would pass the other checks.
fn check_progress(entries: &[Entry], Calls(calls): &Calls<'_>, has_requests: bool) -> Found {
    let mut seen = BTreeSet::new();
    for entry in entries.iter().skip_while(|entry| !matches!(entry.event, Event::Calm)) {
        seen.insert(match &entry.event {
            Event::Ok { id, .. } => match calls[id].call {
                Call::Put(_) => "put",
                Call::Get(_) => "get",
                Call::Append(..) => "append",
                Call::Request(_) => "request",
                Call::Commit => "commit",
                Call::Add { .. } => "add",
            },
            Event::Change { .. } => "change",
            Event::Attempt(attempt) if attempt.occurrence.is_some() => "occurrence",
            Event::Held { name, left: 1.., .. } => name,
            _ => continue,
        });
    }
    let all = ["put", "get", "append", "commit", "change", "lock", "permit", "election"];
    let has_queue = entries.iter().any(|entry| matches!(entry.event, Event::Outcomes { .. }));
    let of_queue = ["add", "occurrence"].into_iter().filter(|_| has_queue);
    let of_requests = has_requests.then_some("request");
    let missing =
        all.into_iter().chain(of_queue).chain(of_requests).find(|kind| !seen.contains(kind));
    missing.map_or(Ok(()), |kind| Err(format!("no {kind} has succeeded after the chaos")))
}
