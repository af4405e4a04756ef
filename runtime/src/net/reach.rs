//! Connecting to a name that has several addresses, of which some may be dead.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;

use crate::sys::time::sleep;

/// Connects to whichever address of a host name responds first. `earlier` is the number of previous
/// dials. Each dial starts one address further down the list, because the first address may belong
/// to this node or to the wrong peer.
pub(super) async fn connect(name: &str, earlier: usize) -> io::Result<TcpStream> {
    let mut found: Vec<SocketAddr> = lookup_host(name).await?.collect();
    let first = earlier.checked_rem(found.len()).unwrap_or(0);
    found.rotate_left(first);
    match found[..] {
        [only] => TcpStream::connect(only).await,
        _ => connect_any(found).await,
    }
}

/// Starts connection attempts at short intervals, without waiting for earlier attempts to end (RFC
/// 8305, section 5). An attempt to reach a machine that is off hangs for minutes, while the machine
/// at the next address may be up.
async fn connect_any(found: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let head_start =
        HEAD_START.min(ALL_TRIED / u32::try_from(found.len()).unwrap_or(u32::MAX).max(1));
    let mut left = found.into_iter();
    let mut attempts = JoinSet::new();
    let mut failed = io::Error::other("the name has no address");
    loop {
        if let Some(next) = left.next() {
            attempts.spawn(TcpStream::connect(next));
        }
        tokio::select! {
            biased;
            ended = attempts.join_next() => match ended {
                None => return Err(failed),
                Some(Ok(Ok(socket))) => return Ok(socket),
                Some(Ok(Err(error))) => failed = error,
                Some(Err(lost)) => failed = lost.into(),
            },
            () = sleep(head_start), if left.len() > 0 => {}
        }
    }
}

/// The delay between the starts of two attempts.
const HEAD_START: Duration = Duration::from_millis(250);
/// The delay is shortened so that all attempts start within this time.
const ALL_TRIED: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};
    use tokio::time::timeout;

    use super::*;

    /// A listener with a full accept queue, so that the kernel ignores connection attempts.
    async fn silent() -> (SocketAddr, TcpListener, Vec<TcpStream>) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let mut queued = Vec::new();
        while let Ok(socket) = timeout(HEAD_START, TcpStream::connect(address)).await {
            queued.push(socket.unwrap());
        }
        (address, listener, queued)
    }

    #[tokio::test]
    async fn a_dead_address_does_not_use_up_the_time_of_the_others() {
        let (dead, _silent, _queued) = silent().await;
        let living = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let living = living.local_addr().map(|address| (address, living)).unwrap();
        for found in [vec![dead, living.0], [vec![dead; 30], vec![living.0]].concat()] {
            let connected = timeout(ALL_TRIED * 2, connect_any(found)).await;
            let socket = connected.expect("in time").unwrap();
            assert_eq!(socket.peer_addr().unwrap(), living.0);
        }
    }

    #[tokio::test]
    async fn a_dial_fails_at_once_when_all_addresses_refuse() {
        let free = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
        let refused = connect_any(vec![free; 3]).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        assert!(connect_any(Vec::new()).await.is_err());
    }
}
