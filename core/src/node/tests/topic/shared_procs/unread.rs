//! Claims between their grant and their delivery to a call.

use super::*;
use crate::shard::command::Answer;

fn is_page(message: &Message) -> bool {
    matches!(message, Message::Answer { result: Ok(Answer::Topic(answer)), .. }
        if matches!(**answer, TopicAnswer::Granted { .. }))
}

/// A cluster in which a call has waited 1 s for the record of its claim.
fn reading() -> (Cluster, RequestId) {
    let mut cluster = Cluster::with_queue(&["a"]);
    cluster.net.loses = Some(is_page);
    let request = cluster.work(CALLER, SECOND * 60, 0);
    cluster.run(SECOND);
    assert_eq!(cluster.load(), (1, 0));
    (cluster, request)
}

#[test]
fn a_read_that_outlasts_the_timeout_costs_no_attempt() {
    let (mut cluster, request) = reading();
    assert_eq!(cluster.after(SECOND * 20, CALLER, request), None);
    cluster.net.loses = None;
    assert_eq!(cluster.job(SECOND * 2, CALLER, request).reclaims, 0);
}

#[test]
fn a_page_waits_for_the_responses_to_its_extensions() {
    let (mut cluster, request) = reading();
    cluster.net.loses = Some(|it| is_page(it) || matches!(it, Message::Proposed { .. }));
    cluster.run(SECOND * 4);
    cluster.net.loses = Some(|it| matches!(it, Message::Proposed { .. }));
    assert_eq!(cluster.after(SECOND * 2, CALLER, request), None);
    cluster.net.loses = Some(is_page);
    assert_eq!(cluster.job(SECOND * 2, CALLER, request).reclaims, 0);
}

#[test]
fn a_later_grant_does_not_overtake_one_whose_page_is_late() {
    let mut cluster = Cluster::with_queue(&["a", "b"]);
    cluster.net.loses = Some(|message| {
        matches!(message, Message::Answer { result: Ok(Answer::Topic(answer)), .. }
            if matches!(&**answer, TopicAnswer::Granted { claims, .. }
                if claims[0].0.page.logs[0].body == "a"))
    });
    let first = cluster.work(CALLER, SECOND * 60, 0);
    cluster.run(SECOND);
    let second = cluster.work(CALLER, SECOND * 60, 0);
    assert_eq!(cluster.after(SECOND * 10, CALLER, first), None);
    assert_eq!(cluster.load(), (2, 0));

    cluster.net.loses = None;
    let jobs = [cluster.job(SECOND * 2, CALLER, first), cluster.job(ZERO, CALLER, second)];
    let bodies = jobs.each_ref().map(|job| (&job.logs[0].body[..], job.reclaims));
    assert_eq!(bodies, [(&b"a"[..], 0), (&b"b"[..], 0)]);
}

#[test]
fn an_unread_claim_is_released_when_its_call_or_its_node_ends() {
    for closes in [false, true] {
        let (mut cluster, request) = reading();
        let action = if closes { TopicAction::Close } else { TopicAction::Cancel(request) };
        let end = cluster.submit(CALLER, "", Action::Topic(action));
        assert_eq!(cluster.after(ZERO, CALLER, end), Some(Ok(Reply::Committed)));
        cluster.run(if closes { ZERO } else { SECOND });
        assert_eq!(cluster.load(), (0, 1));
    }
}

#[test]
fn a_last_attempt_that_was_read_ahead_is_released_at_once() {
    let mut cluster = Cluster::with_queue(&["a", "b"]);
    cluster.next_job(ZERO, 0);
    cluster.next_job(ZERO, 0);
    cluster.run(SECOND * 7);
    assert_eq!(cluster.next_job(ZERO, 1).reclaims, 1);
    assert_eq!(cluster.load(), (1, 1));
}
