//! Tests of requests on connections that break, or that lose, duplicate and reorder messages.

use super::*;

/// After a lost connection the request goes to the next member in the preference order, with a
/// higher attempt count.
#[test]
fn a_lost_connection_sends_a_request_to_the_next_in_line() {
    let mut one = One::new(&[A, B]);
    one.ask(1, request(Kind::Retried));
    assert_eq!(one.asked().0, A);
    one.lose(A);
    let (to, sent) = one.asked();
    assert_eq!((to, sent.number, sent.attempt, sent.skipped), (B, 1, 2, vec![A]));
    one.comes(B, answer(1, "done")).unwrap();
    assert_eq!(one.effects(), [done(1, "done")]);
}

/// An at-most-once request is not resent if it may have been handled.
#[test]
fn an_at_most_once_request_is_not_resent() {
    for what in [request(Kind::Once), with_streams(&[Way::Down])] {
        let mut one = One::new(&[A, B]);
        one.ask(1, what);
        assert_eq!(one.asked().0, A);
        one.lose(A);
        assert_eq!(one.sent(), []);
        let ended = one.effects().pop();
        assert_eq!(ended, Some(failed(1, Failure::OutcomeUnknown)));
    }
}

#[test]
fn a_request_beyond_the_end_of_a_stopping_member_goes_to_the_next_in_line() {
    let mut receiver = One::new(&[ME, A]);
    let mut one = One::new(&[A, B]);
    one.ask(1, request(Kind::Once));
    receiver.comes(A, Part::Ask(Box::new(one.asked().1))).unwrap();
    assert_eq!(receiver.machine.end_of(ConnId(2)), None);
    one.ask(2, request(Kind::Once));
    receiver.machine.drain();
    one.machine.on_end(ConnId(2), receiver.machine.end_of(ConnId(2)).unwrap());
    one.ask(3, request(Kind::Once));
    one.sent.clear();
    one.lose(A);
    assert_eq!(one.effects(), [failed(1, Failure::OutcomeUnknown)]);
    let resent = one.sent().into_iter().map(|(conn, part)| {
        let Part::Ask(ask) = part else { panic!("{part:?}") };
        (conn, ask.number)
    });
    assert_eq!(Vec::from_iter(resent), [(ConnId(3), 2), (ConnId(3), 3)]);
}

/// A request of any kind is tried elsewhere after a definite rejection.
#[test]
fn a_rejected_at_most_once_request_goes_elsewhere() {
    let mut one = One::new(&[A, B]);
    one.ask(1, request(Kind::Once));
    assert_eq!(one.asked().0, A);
    one.comes(A, not_owner(Some(B))).unwrap();
    assert_eq!(one.asked().0, B);
}

/// A rejection after a lost attempt does not prove that the lost attempt was not handled.
#[test]
fn a_refused_retry_leaves_the_outcome_unknown() {
    for refusal in [Fault::NoRoute, Fault::TooLarge { what: Large::Body, limit: 1 }] {
        let mut one = One::new(&[A, B]);
        one.ask(1, request(Kind::Retried));
        one.lose(A);
        one.comes(B, fault(1, refusal)).unwrap();
        assert_eq!(one.effects(), [failed(1, Failure::OutcomeUnknown)]);
    }
    let mut one = One::new(&[A]);
    one.ask(1, request(Kind::Retried));
    one.lose(A);
    one.run(SECOND * 10);
    assert_eq!(one.effects(), [failed(1, Failure::OutcomeUnknown)]);
}

/// After all candidates have been tried, the first is tried again if it has reconnected.
#[test]
fn a_member_that_comes_back_is_asked_again() {
    let mut one = One::new(&[A]);
    one.ask(1, request(Kind::Retried));
    assert_eq!(one.asked().0, A);
    one.lose(A);
    one.run(SECOND);
    assert_eq!(one.sent(), []);
    one.around.conns.insert(A, ConnId(20));
    one.machine.on_change();
    one.drive();
    let sent = one.sent();
    let [(ConnId(20), Part::Ask(sent))] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!((sent.attempt, &sent.skipped), (2, &vec![]));
}

#[test]
fn handlers_are_notified_when_their_caller_is_lost() {
    let mut one = One::new(&[ME, A, B]);
    one.comes(A, Part::Ask(Box::new(ask(1)))).unwrap();
    let of_a = one.handle().handle;
    one.comes(B, Part::Ask(Box::new(ask(1)))).unwrap();
    let of_b = one.handle().handle;
    one.lose(A);
    assert_eq!(one.effects(), [Effect::Gone { handle: of_a, why: Gone::Caller }]);
    one.machine.respond(of_a, Ok(response("in vain")));
    one.machine.respond(of_b, Ok(response("done")));
    one.drive();
    assert_eq!(one.sent(), [(ConnId(3), answer(1, "done"))]);
}

/// A one-way request is handled to completion even if its caller is gone.
#[test]
fn a_one_way_request_outlives_its_caller() {
    let mut one = One::new(&[ME, A]);
    one.comes(A, Part::Ask(Box::new(Ask { kind: Kind::OneWay, ..ask(1) }))).unwrap();
    one.effects();
    one.lose(A);
    assert_eq!(one.effects(), []);
    assert_eq!(one.machine.handled(), 1);
}

/// A duplicate is handled once, even if it arrives after the response was sent.
#[test]
fn a_repeated_message_is_taken_once() {
    let mut one = One::new(&[ME, A]);
    let conn = one.around.conns[&A];
    let part = Part::Ask(Box::new(ask(1)));
    for _ in 0..2 {
        one.machine.on_part(one.now, A, conn, (0, part.clone()), &one.around).unwrap();
        one.drive();
    }
    let handle = one.handle().handle;
    one.machine.respond(handle, Ok(response("done")));
    one.drive();
    one.machine.on_part(one.now, A, conn, (0, part), &one.around).unwrap();
    one.drive();
    assert_eq!(one.effects(), []);
    assert_eq!(one.sent().len(), 1);
}

/// A message that was overtaken by a later one counts as lost.
#[test]
fn an_overtaken_message_is_not_taken() {
    let mut one = One::new(&[ME, A]);
    let conn = one.around.conns[&A];
    let (first, second) = (Part::Ask(Box::new(ask(1))), Part::Ask(Box::new(ask(2))));
    let place = first.weight();
    one.machine.on_part(one.now, A, conn, (place, second), &one.around).unwrap();
    one.machine.on_part(one.now, A, conn, (0, first), &one.around).unwrap();
    one.drive();
    assert_eq!(one.handle().id.number, 2);
}

/// Requests that do not fit in the window wait at the caller. A request that is still waiting at
/// its deadline is reported as not handled.
#[test]
fn a_connection_carries_no_more_than_its_window() {
    let mut one = One::new(&[A]);
    let large = || Request { body: Bytes::from(vec![7; 1 << 20]), ..request(Kind::Once) };
    for number in 1..=8 {
        one.ask(number, large());
    }
    assert_eq!(one.sent.len(), 4, "4 MiB");
    let Message::Request { at, part } = &one.sent[3].1 else { panic!("a request") };
    let sent = at + part.weight();
    one.sent.clear();
    one.machine.on_taken(ConnId(2), sent);
    one.drive();
    let numbers = one.sent.iter().map(|(_, message)| match message {
        Message::Request { part: Part::Ask(ask), .. } => ask.number,
        other => panic!("{other:?}"),
    });
    assert_eq!(numbers.collect::<Vec<_>>(), [5, 6, 7, 8], "the oldest requests fill the window");

    one.ask(9, large());
    one.sent.clear();
    one.run(SECOND * 10);
    let ended = one.effects();
    let waited = Waited::Window;
    assert_eq!(ended.last(), Some(&failed(9, Failure::Deadline { waited })));
    assert_eq!(ended.first(), Some(&failed(1, Failure::OutcomeUnknown)));
}

/// The receiver sends acknowledgements, but not for each message.
#[test]
fn acknowledgements_are_batched() {
    let mut one = One::new(&[ME, A]);
    let mut reported = Vec::new();
    for number in 0..8 {
        let large =
            Ask { kind: Kind::OneWay, body: Bytes::from(vec![0; 300 << 10]), ..ask(number) };
        one.comes(A, Part::Ask(Box::new(large))).unwrap();
        for (_, message) in one.sent.drain(..) {
            let Message::RequestsTaken { upto } = message else { panic!("{message:?}") };
            reported.push(upto);
        }
    }
    assert_eq!(reported.len(), 4, "{reported:?}");
    assert_eq!(reported.last(), Some(&one.places[&ConnId(2)]));
}

/// A sender with a full window requests an acknowledgement, so that a lost message or
/// acknowledgement does not stall the connection.
#[test]
fn a_full_window_requests_an_acknowledgement() {
    let mut one = One::new(&[A]);
    let large = || Request { body: Bytes::from(vec![7; 5 << 20]), ..request(Kind::Once) };
    one.ask(1, large());
    one.ask(2, large());
    one.sent.clear();
    one.run(Duration::from_millis(500));
    let [(ConnId(2), Message::RequestsSent { upto })] = one.sent[..] else { panic!("asked") };
    one.machine.on_taken(ConnId(2), upto);
    one.sent.clear();
    one.drive();
    assert_eq!(one.asked().1.number, 2);

    let mut other = One::new(&[ME, A]);
    other.machine.on_sent(ConnId(2), upto);
    other.drive();
    assert_eq!(other.sent, [(ConnId(2), Message::RequestsTaken { upto })]);
}

/// A peer that acknowledges nothing despite repeated requests is dropped. Any progress restarts the
/// timeout.
#[test]
fn a_connection_whose_window_stays_full_is_dropped() {
    let mut one = One::new(&[A]);
    let large = || Request {
        body: Bytes::from(vec![7; 5 << 20]),
        deadline: START + SECOND * 100,
        ..request(Kind::Retried)
    };
    one.ask(1, large());
    one.ask(2, large());
    one.run(SECOND * 15);
    one.machine.on_taken(ConnId(2), 1 << 20);
    one.drive();
    one.run(SECOND * 15);
    assert_eq!(one.machine.stuck(), None, "the peer made progress 15 s ago");
    one.run(SECOND * 6);
    let (conn, how) = one.machine.stuck().expect("the peer made no progress for 20 s");
    assert_eq!((conn, how), (ConnId(2), "stopped acknowledging messages"));
    one.lose(A);
    assert_eq!(one.machine.stuck(), None);
    one.around.conns.insert(A, ConnId(9));
    one.machine.on_change();
    one.sent.clear();
    one.drive();
    let (to, part) = &one.sent()[0];
    assert!(matches!((to, part), (ConnId(9), Part::Ask(ask)) if ask.number == 1), "{part:?}");
}

/// A peer that keeps sending requests without consuming responses cannot make the responses pile
/// up. This includes error responses, which do not count against the handlers' limits.
#[test]
fn a_peer_that_consumes_no_responses_is_dropped() {
    let limits = Limits { handlers: 1, ..Limits::default() };
    let mut one = One::with(&limits, &[ME, A]);
    one.comes(A, Part::Ask(Box::new(ask(0)))).unwrap();
    let most = 1 + REPLIES_MAX + WINDOW / 64;
    let mut number = 0;
    while one.machine.stuck().is_none() {
        number += 1;
        assert!(number <= 2 * most, "responses pile up");
        let ask = Part::Ask(Box::new(ask(number)));
        let at = one.places[&ConnId(2)] + number * 1000;
        one.machine.on_part(one.now, A, ConnId(2), (at, ask), &one.around).unwrap();
        if number.is_multiple_of(1000) {
            one.drive();
            one.sent.clear();
        }
    }
    assert!(number >= most, "a correct peer is never dropped: {number}");
    let (conn, how) = one.machine.stuck().unwrap();
    assert_eq!((conn, how), (ConnId(2), "kept sending requests without reading responses"));
    one.lose(A);
    assert_eq!(one.machine.stuck(), None);
}

/// A handler gets its caller's deadline, however distant. One-way requests are limited to one hour.
#[test]
fn a_handler_has_as_long_as_its_caller_waits() {
    let mut one = One::new(&[ME, A]);
    let day = Duration::from_secs(86_400);
    for (number, (kind, left, expected)) in (0..).zip([
        (Kind::Once, day, START + day),
        (Kind::OneWay, day, START + Duration::from_secs(3_600)),
        (Kind::Retried, Duration::from_nanos(u64::MAX), Instant(u64::MAX)),
    ]) {
        let left = u64::try_from(left.as_nanos()).unwrap();
        let asked = Ask { kind, left, ..ask(number) };
        one.comes(A, Part::Ask(Box::new(asked))).unwrap();
        assert_eq!(one.handle().deadline, expected);
        one.machine.check();
    }
}

/// An acknowledgement of data that was never sent frees no room in the window.
#[test]
fn a_false_acknowledgement_is_harmless() {
    let mut one = One::new(&[ME, A]);
    one.machine.on_taken(ConnId(2), u64::MAX);
    one.machine.on_sent(ConnId(2), u64::MAX);
    one.drive();
    let asked = Part::Ask(Box::new(ask(1)));
    let at = u64::MAX;
    one.machine.on_part(one.now, A, ConnId(2), (at, asked), &one.around).unwrap();
    one.drive();
    assert_eq!(one.handle().id.number, 1);
    one.around.line = vec![A];
    one.ask(5, request(Kind::Once));
    assert_eq!(one.machine.asked(), 1);
}

/// Messages about unknown requests, or from the wrong member, are ignored.
#[test]
fn unsolicited_messages_are_ignored() {
    let mut one = One::new(&[A, B]);
    one.ask(1, request(Kind::Retried));
    one.sent();
    let of = StreamOf { by_caller: true, number: 9, index: 0 };
    let data = Bytes::from("x");
    for part in [
        answer(9, "what?"),
        Part::Cancel { number: 9 },
        Part::Data { of, offset: 0, data, last: true },
        Part::Abort { of },
        Part::Stop { of },
    ] {
        one.comes(A, part).unwrap();
    }
    one.comes(B, answer(1, "not asked")).unwrap();
    one.machine.on_credit(ConnId(2), of, 100);
    one.drive();
    assert_eq!(one.effects(), []);
    assert_eq!(one.sent(), []);
    assert_eq!(one.machine.asked(), 1);
}

/// Reusing a request number on one connection violates the protocol. A duplicated message is not a
/// violation, because its offset identifies it as a duplicate.
#[test]
fn the_same_request_twice_is_a_fault() {
    let mut one = One::new(&[ME, A]);
    one.comes(A, Part::Ask(Box::new(ask(1)))).unwrap();
    one.effects();
    assert!(one.comes(A, Part::Ask(Box::new(ask(1)))).is_err());
    assert_eq!(one.effects(), []);
}
