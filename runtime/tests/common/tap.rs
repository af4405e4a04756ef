//! A datagram proxy that records its traffic.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::net::UdpSocket;

/// Forwards datagrams between a member and its peers, and records those sent to the member.
pub(crate) struct Tap {
    socket: Arc<UdpSocket>,
    to: SocketAddr,
    kept: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Tap {
    pub(crate) async fn new(at: &str, to: &str) -> Self {
        let socket = Arc::new(UdpSocket::bind(at).await.unwrap());
        let to: SocketAddr = to.parse().unwrap();
        let kept = Arc::<Mutex<Vec<Vec<u8>>>>::default();
        let (carrier, keeps) = (Arc::clone(&socket), Arc::clone(&kept));
        tokio::spawn(async move {
            let (mut bytes, mut other) = (vec![0; 65_536], None);
            loop {
                // Some systems report here that an earlier datagram had no receiver.
                let Ok((len, from)) = carrier.recv_from(&mut bytes).await else { continue };
                let datagram = &bytes[..len];
                let there = if from == to {
                    other
                } else {
                    keeps.lock().unwrap().push(datagram.to_vec());
                    other = Some(from);
                    Some(to)
                };
                if let Some(there) = there {
                    let _ = carrier.send_to(datagram, there).await;
                }
            }
        });
        Self { socket, to, kept }
    }

    /// Takes the datagrams sent to the member since the last call.
    pub(crate) fn take(&self) -> Vec<Vec<u8>> {
        std::mem::take(&mut self.kept.lock().unwrap())
    }

    /// The number of recorded datagrams.
    pub(crate) fn kept(&self) -> usize {
        self.kept.lock().unwrap().len()
    }

    /// Replays datagrams to the member.
    pub(crate) async fn again(&self, datagrams: &[Vec<u8>]) {
        for datagram in datagrams {
            self.socket.send_to(datagram, self.to).await.unwrap();
        }
    }
}
