//! The rotation of a shared secret.

use libring::simulation::Sim;
use libring::{Data, Node, OpenError, Options, Secret};
use tokio::time::sleep;

use super::quick;
use crate::common::hosts::{client_options, seconds, small};

const HOSTS: [&str; 3] = ["a", "b", "c"];

fn address(host: &str) -> String {
    format!("{host}:7000")
}

/// The secret of a step of the manual. Step 0 precedes the rotation.
fn secret(step: usize) -> Option<Secret> {
    let old = || Secret::new("the old horse battery").unwrap();
    let new = || Secret::new("the new horse battery").unwrap();
    [old(), old().accepting(new()), new().accepting(old()), new()].into_iter().nth(step)
}

async fn member(sim: &Sim, host: &str, step: usize) -> Node {
    let members = HOSTS.map(|host| (host.to_owned(), address(host))).to_vec();
    let data = Data::Dir("data".into());
    let options = Options { name: host.into(), members, data, secret: secret(step), ..small() };
    sim.on(host, Node::open(options)).await.unwrap()
}

async fn client(step: usize) -> Result<Node, OpenError> {
    Node::open(Options { secret: secret(step), ..client_options(&HOSTS.map(address)) }).await
}

/// Any restart costs the datagrams that precede the handshake, so call this after those.
async fn assert_no_datagram_is_refused(members: &[Node]) {
    let before: Vec<_> = members.iter().map(|node| node.datagrams().unwrap()).collect();
    sleep(seconds(5)).await;
    for (node, before) in members.iter().zip(before) {
        let after = node.datagrams().unwrap();
        assert!(after.received > before.received, "{node:?} receives no gossip");
        assert_eq!(after.refused, before.refused, "{node:?} refuses datagrams");
    }
}

async fn assert_gauges(members: &[Node], count: usize) {
    for node in members {
        let text = node.metrics_text().await.unwrap();
        assert!(text.contains(&format!("\nring_accepted_secret_connections {count}\n")), "{text}");
        assert!(count == 0 || text.contains("\nring_accepted_secret 1\n"), "{text}");
    }
}

/// After each restart, the members and the clients of two adjacent steps all work together.
#[test]
fn adjacent_steps_of_a_rotation_work_together() {
    quick().seeds(2).run(async |sim| {
        let (a, b, c) =
            tokio::join!(member(&sim, "a", 0), member(&sim, "b", 0), member(&sim, "c", 0));
        let mut members = vec![a, b, c];
        let mut behind = client(0).await.unwrap();
        for step in 1..=3 {
            let ahead = client(step).await.unwrap();
            for host in HOSTS {
                sim.on(host, members.remove(0).close()).await.unwrap();
                sleep(seconds(1)).await;
                members.push(member(&sim, host, step).await);
                sleep(seconds(5)).await;

                assert_no_datagram_is_refused(&members).await;
                for node in members.iter().chain([&behind, &ahead]) {
                    assert!(node.members().iter().all(|it| it.connected), "step {step}: {node:?}");
                    node.partition("p").put("key", "value").await.unwrap();
                }
            }

            assert_gauges(&members, usize::from(step == 2)).await;
            std::mem::replace(&mut behind, ahead).close().await.unwrap();
            sleep(seconds(2)).await;
            assert_gauges(&members, 0).await;
        }

        for step in [0, 1] {
            assert!(matches!(client(step).await, Err(OpenError::Unreachable { .. })));
        }
    });
}
