//! The types that calls accept as a key.

use std::borrow::Cow;
use std::sync::Arc;

use libring::simulation::Simulation;
use libring::{Bytes, IntoKey, JobOptions, Partition, QueueSettings, Range};

use crate::common::hosts::seconds;
use crate::common::one;

struct UserId(&'static str);

impl AsRef<[u8]> for UserId {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl From<&UserId> for Bytes {
    fn from(id: &UserId) -> Self {
        id.0.into()
    }
}

async fn has(partition: &Partition, key: impl Into<Bytes>) -> bool {
    partition.get(key).await.unwrap().is_some()
}

#[test]
fn a_literal_or_an_owned_key_is_not_copied() {
    let (literal, owned) = ("ada", String::from("ada"));
    let addresses = [literal.as_ptr(), owned.as_ptr()];
    let keys = [literal.into_key(), owned.into_key()];
    assert_eq!(keys.each_ref().map(|key| key.as_ptr()), addresses);
}

#[test]
fn a_key_may_be_borrowed_or_any_type_that_converts_into_bytes() {
    Simulation::new().seeds(1).run(async |_| {
        let node = one(2).await;
        let (users, owned) = (node.partition("users"), String::from("ada"));
        let (text, bytes) = (owned.as_str(), owned.as_bytes());
        users.put(&owned, "countess").await.unwrap();
        let found = [
            users.get(&text).await,
            users.get(&bytes).await,
            users.get(b"ada").await,
            users.get(&bytes.to_vec()).await,
            users.get(&Bytes::from("ada")).await,
            users.get(&Cow::from(text)).await,
            users.get(&Arc::<str>::from(text)).await,
            users.get(&UserId("ada")).await,
        ];
        assert_eq!(found.map(|found| found.unwrap().unwrap().value), ["countess"; 8]);
        assert!(has(&users, "ada").await);
        assert!(users.get_many(&[text]).await.unwrap()[0].is_some());
        assert_eq!(Range::prefix(&text), Range::prefix("ada"));
        assert_eq!(node.transaction().get("users", &owned).await, Ok(Some("countess".into())));

        let queue = node.queue::<String>("mails");
        queue.configure(QueueSettings::new().keep_completed(seconds(60))).await.unwrap();
        let id = queue.add_with("hello".into(), JobOptions::new().reference(&text)).await.unwrap();
        assert_eq!(queue.get_by_ref(&owned).await.unwrap().unwrap().id, id);
    });
}
