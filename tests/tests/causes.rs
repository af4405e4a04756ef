//! A failed command reports the operation, the name of its target, and the cause as far as the
//! client knows it.

use tests::members::Members;

#[test]
fn errors_name_the_call_its_subject_and_the_cause() {
    let mut members = Members::new(2, 2);
    members.start_all();
    members.run(&["sem", "acquire", "s"]).refused(1, &["acquire of semaphore \"s\": "]);
    members.run(&["topic", "tail", "t"]).refused(1, &["tail of topic \"t\": "]);

    members.kill(1);
    let cause = "no majority is connected; the call had no effect";
    members.run(&["--timeout", "2s", "kv", "get", "k"]).refused(3, &["get \"k\" in", cause]);
}
