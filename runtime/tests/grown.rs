//! Clients of a cluster that has grown from one member.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libring::simulation::{Sim, Simulation};
use libring::{Data, Event, Node, Options};
use tokio::time::sleep;

use crate::common::hosts::{client_options, seconds, small};

/// Adds members, each in a zone of its own name.
async fn grow(sim: &Sim, join: &[String], names: &[&'static str]) {
    for &name in names {
        let options = Options {
            name: name.into(),
            listen: Some(format!("{name}:7000")),
            zone: Some(name.into()),
            data: Data::Dir("data".into()),
            join: join.to_vec(),
            ..small()
        };
        sim.host(name, move || serve(options.clone()));
    }
    sleep(seconds(5)).await;
}

async fn serve(options: Options) {
    let _node = Node::open(options).await.unwrap();
    pending().await
}

/// Opens a client on the host `app`, and collects its events about the majority.
async fn open(sim: &Sim, options: Options) -> (Node, Arc<Mutex<Vec<Event>>>) {
    let events = Arc::new(Mutex::new(Vec::new()));
    let collected = Arc::clone(&events);
    let listener = move |event| {
        if matches!(event, Event::Ready | Event::NotReady) {
            collected.lock().unwrap().push(event);
        }
    };
    (sim.on("app", Node::open_listening(options, listener)).await.unwrap(), events)
}

#[test]
fn a_new_client_knows_the_registry_and_reports_no_loss() {
    Simulation::new().seeds(3).run(async |sim| {
        let join = sim.cluster_with(1, &small());
        grow(&sim, &join, &["b", "c"]).await;
        for seed in [join[0].clone(), "c:7000".into()] {
            for single_connection in [false, true] {
                let options = client_options(std::slice::from_ref(&seed));
                let (node, events) = open(&sim, Options { single_connection, ..options }).await;
                let members = node.members();
                assert_eq!(members.len(), 3);
                assert_eq!(members.iter().filter(|it| node.zones().of(it.id).is_some()).count(), 2);
                assert!(node.view().is_ready);

                sleep(seconds(1)).await;
                assert_eq!(*events.lock().unwrap(), [Event::Ready]);
            }
        }
    });
}

#[test]
fn growth_is_no_loss_of_the_majority_but_a_crash_is() {
    Simulation::new().seeds(3).run(async |sim| {
        let join = sim.cluster_with(1, &small());
        let (_node, events) = open(&sim, client_options(&join)).await;
        grow(&sim, &join, &["b"]).await;
        assert_eq!(*events.lock().unwrap(), [Event::Ready]);

        sim.crash("b");
        sleep(Duration::from_millis(20)).await;
        assert_eq!(*events.lock().unwrap(), [Event::Ready, Event::NotReady]);
    });
}

#[test]
fn unreachable_new_members_are_a_loss_but_prevent_no_open() {
    Simulation::new().seeds(3).run(async |sim| {
        let join = sim.cluster_with(1, &small());
        let (_node, events) = open(&sim, client_options(&join)).await;
        tokio::join!(biased; grow(&sim, &join, &["b", "c"]), async {
            sim.partition(&["app"], &["b", "c"]);
        });
        sleep(seconds(3)).await;
        assert_eq!(*events.lock().unwrap(), [Event::Ready, Event::NotReady]);

        let short = Duration::from_millis(100);
        let (node, _) = open(&sim, Options { deadline: short, ..client_options(&join) }).await;
        assert_eq!(node.members().len(), 3);

        let begun = sim.now();
        let options = Options { open_timeout: Some(short), ..client_options(&join) };
        sim.on("app", Node::open(options)).await.unwrap();
        assert!(sim.now() - begun < short);
    });
}
