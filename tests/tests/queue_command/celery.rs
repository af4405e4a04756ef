//! `ring queue` on the queues of Celery. The tests of the console use a real worker.

use serde_json::json;

use super::Cluster;

/// A chain as 0.8.0 stored it. Its tasks have the ids `first` and `last`, and an ETA in 2999.
const TASK: &str = include_str!("task-0.8.0.json");

fn add_task(cluster: &Cluster, flags: &[&str]) -> String {
    let words = [&["queue", "add", "celery.q", TASK.trim_end()], flags].concat();
    cluster.0.run(&words).ok().trim_end().into()
}

#[test]
fn a_task_is_shown_and_is_found_by_the_id_of_its_result() {
    let cluster = Cluster::start();
    cluster.run("add celery.q other").ok();
    let ids = [add_task(&cluster, &[]), add_task(&cluster, &["--delay", "1h"])];

    let text = cluster.text(&format!("job celery.q {}", ids[0]));
    let args = r#"["Zoë", 1180591620717411303424]"#;
    for part in ["shop.mail", args, r#"shop.mail last ["receipt"] {}"#, "[2J"] {
        assert!(text.contains(part) && !text.contains('\x1b'), "no {part} in:\n{text}");
    }
    let task = &cluster.json(&format!("job celery.q {}", ids[0]))["task"];
    assert_eq!([&task["id"], &task["args"]], [&json!("first"), &json!(args)]);

    for id in ["first", "last", "\tlast\n"] {
        let lines = cluster.text(&format!("jobs celery.q --task {id}"));
        assert_eq!(lines.lines().flat_map(|line| line.split('\t').next()).collect::<Vec<_>>(), ids);
        assert!(lines.contains("\ttask=shop.mail\ttask-id=first"), "{lines}");
    }
    assert_eq!(cluster.json("jobs celery.q --task first --limit 1")["id"], ids[0]);
    cluster.run("jobs celery.q --task other").refused(1, &["3 searched", "may be running"]);
    cluster.run("job celery.q --ref first").refused(1, &["is not a ref", "--task"]);
    cluster.run("jobs q --task first").refused(2, &["a queue of Celery"]);

    cluster.run("add q x").ok();
    cluster.run("job q --ref \tada").refused(1, &["white space"]);
}

#[test]
fn no_command_claims_to_run_or_to_stop_a_task() {
    let cluster = Cluster::start();
    cluster.run("configure celery.q --keep-completed 1h").ok();
    let later = add_task(&cluster, &["--delay", "1h"]);
    cluster.run(&format!("retry celery.q {later}")).refused(1, &["stays delayed", "its ETA"]);
    let exit = cluster.run(&format!("cancel celery.q {later}"));
    assert!(exit.ok() == "cancelled\n" && exit.stderr.contains("No worker will"), "{exit:?}");

    let due = add_task(&cluster, &[]);
    cluster.run("work celery.q --until-done -- true").refused(2, &["celery -A APP worker -Q q"]);
    cluster.run("work celery.q --until-done --lenient -- true").ok();
    cluster.run(&format!("cancel celery.q {due}")).refused(1, &["may be running"]);
    assert!(cluster.text(&format!("job celery.q {due}")).contains("may have raised"));
    assert!(cluster.run(&format!("wait celery.q {due}")).stderr.contains("may have raised"));
    assert!(cluster.text("status celery.q").contains("also if they raise"));
}
