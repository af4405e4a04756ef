//! JSON in values. The examples in the doc comments cover records and requests.

use std::collections::BTreeMap;

use libring::simulation::Simulation;
use libring::{Error, Node, Range};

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
