//! Members of weight 0 come and go beside three storing members.

use std::time::{Duration, Instant};

use libring::{Data, Node, Options};
use tests::members::Members;

#[tokio::test(flavor = "multi_thread")]
async fn a_hundred_members_of_weight_0_join_and_are_killed() {
    let mut members = Members::new(3, 4).with_metrics();
    members.start_all();
    let all = |metric: &str| [0, 1, 2].map(|k| members.metrics(k)[metric]);
    until("all are ready", || all("ring_readyz") == [1; 3]).await;

    for round in 0..25 {
        let opening = [0, 1, 2, 3].map(|k| {
            tokio::spawn(Node::open(Options {
                name: format!("web-{round}-{k}"),
                weight: 0,
                data: Data::Memory,
                listen: Some("127.0.0.1:0".into()),
                join: vec![members.address(k % 3)],
                ..Options::default()
            }))
        });
        let mut nodes = Vec::new();
        for node in opening {
            let node = tokio::time::timeout(LIMIT, node).await.expect("admitted in time");
            nodes.push(node.unwrap().unwrap());
        }
        nodes[0].partition("p").put("k", "v").await.unwrap();
        // A dropped node stops at once, as in a crash.
        drop(nodes);
        assert_eq!((all("ring_readyz"), all("ring_members_down")), ([1; 3], [0; 3]), "{round}");
    }

    let are_forgotten = || {
        assert_eq!(all("ring_readyz"), [1; 3]);
        all("ring_members_registered") == [3; 3]
    };
    until("only the storing members are registered", are_forgotten).await;
}

async fn until(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < LIMIT, "timed out waiting until {what}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Far below `replace_after`.
const LIMIT: Duration = Duration::from_secs(90);
