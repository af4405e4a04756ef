//! Doubtful input is accepted, with one warning in the node's log output.

use libring::{Data, Node, Options, Secret};

use crate::common::log_capture::LogCapture;
use crate::common::quick;

fn logging_to(log: &LogCapture) -> Options {
    Options { data: Data::Memory, logger: Some(log.dispatch()), ..quick() }
}

#[tokio::test]
async fn an_odd_secret_is_logged_without_its_text() {
    let log = LogCapture::default();
    let secret = Some(Secret::new("'correct horse battery'").unwrap());
    Node::open(Options { secret, ..logging_to(&log) }).await.unwrap().close().await.unwrap();
    assert_eq!(log.lines("the secret is in quotes").len(), 1);
    assert!(!log.lines("").concat().contains("horse"));
}
