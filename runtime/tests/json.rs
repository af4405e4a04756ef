//! JSON in values. The examples in the doc comments cover records and requests.

use std::collections::BTreeMap;

use libring::simulation::Simulation;
use libring::{Error, ErrorKind, Node, Offset, Range};

use crate::common::hosts::small;

#[test]
fn values_are_plain_json_and_a_mismatch_names_the_type_and_position() {
    Simulation::new().seeds(1).run(async |_| {
        let node = Node::open(small()).await.unwrap();
        let partition = node.partition("p");
        partition.put_json("k", &[1, 300]).await.unwrap();
        let item = partition.scan(Range::prefix("k")).next().await.unwrap().unwrap();
        assert_eq!(item.value, "[1,300]");
        assert_eq!(item.json(), Ok([1, 300]));

        let text = partition.get_json::<[u8; 2]>("k").await.unwrap_err().to_string();
        assert!(text.contains("`[u8; 2]`") && text.contains("line 1 column 6"), "{text}");

        let rejected = partition.put_json("map", &BTreeMap::from([((1, 2), 3)])).await;
        assert!(matches!(rejected, Err(Error::Input(_))), "{rejected:?}");
        assert_eq!(partition.get_json::<u8>("map").await, Ok(None));
    });
}

#[test]
fn a_mismatch_names_its_key_or_record() {
    Simulation::new().seeds(1).run(async |_| {
        let node = Node::open(small()).await.unwrap();
        let partition = node.partition("p");
        partition.put("k\n", "[").await.unwrap();
        let item = partition.scan(Range::all()).next().await.unwrap().unwrap();
        let id = node.topic("t").commit("[").await.unwrap();
        let subscription = node.topic("t").subscribe(Offset::All, 1).await.unwrap();
        let claim = subscription.next().await.unwrap();
        let (t, map) = (node.transaction(), BTreeMap::from([((1, 2), 3)]));

        let key = r#" for key "k\n" in "p": "#;
        for (error, location) in [
            (partition.get_json::<u8>("k\n").await.unwrap_err(), key),
            (partition.put_json("k\n", &map).await.unwrap_err(), key),
            (t.get_json::<u8>("p", "k\n").await.unwrap_err(), key),
            (t.put_json("p", "k\n", &map).unwrap_err(), key),
            (item.json::<u8>().unwrap_err(), r#" for key "k\n": "#),
            (claim.json::<u8>().unwrap_err(), &format!(" for record {id}: ")),
        ] {
            assert_eq!(error.kind(), ErrorKind::Invalid);
            assert!(error.to_string().contains(location), "{error}");
        }
    });
}

#[test]
fn a_transaction_reads_and_writes_json() {
    Simulation::new().seeds(1).run(async |_| {
        let node = Node::open(small()).await.unwrap();
        let (t, key) = (node.transaction(), String::from("k"));
        assert_eq!(t.get_json::<[u8; 2]>("p", &key).await, Ok(None));
        t.put_json("p", &key, &[1, 2]).unwrap();
        t.put_json("p", &key, &BTreeMap::from([((1, 2), 3)])).unwrap_err();
        assert_eq!(t.get_json("p", &key).await, Ok(Some([1, 2])));
        t.commit().await.unwrap();
        assert_eq!(node.partition("p").get_json::<[u8; 2]>(&key).await, Ok(Some([1, 2])));
    });
}
