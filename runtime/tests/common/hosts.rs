//! Clients on simulated hosts.

use std::time::Duration;

use libring::{Node, OpenError, Options};

pub(crate) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Few shards make a run faster.
pub(crate) fn small() -> Options {
    Options { shards: 1, ..Options::default() }
}

pub(crate) fn client_options(join: &[String]) -> Options {
    Options { client: true, join: join.to_vec(), ..Options::default() }
}

pub(crate) async fn client(join: &[String]) -> Node {
    open(client_options(join)).await
}

/// Opens a client. Under chaos the cluster may be out of reach for a while.
pub(crate) async fn open(options: Options) -> Node {
    loop {
        match Node::open(options.clone()).await {
            Err(OpenError::Unreachable { .. }) => {}
            opened => return opened.unwrap(),
        }
    }
}
