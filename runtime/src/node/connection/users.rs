//! Rejects the other users of the machine, before core sees their connections.

use std::io;
use std::sync::atomic::Ordering;

use ring_core::wire::message::Refusal;
use ring_core::wire::{Encoder, Message};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{LINGER, LINGER_BYTES, Net, drain};
use crate::net::socket::Socket;
use crate::net::stream::Peer;
use crate::net::users::Admission;
use crate::sys::time::timeout;

impl Net {
    /// Returns whether the peer's user is admitted, and otherwise reports the refusal.
    pub(super) async fn admits_user(&self, socket: &mut Socket, peer: &Peer) -> bool {
        match Admission::of(socket, peer.dialled, &self.shared.options) {
            Ok(Admission::Admitted) => return true,
            Ok(Admission::OtherUser(user)) if peer.dialled => {
                let problem = format!("user {user} listens there: {REMEDY}");
                self.note_unreached(peer.address.clone(), problem);
            }
            Ok(Admission::Unidentified(obscurity)) if peer.dialled => {
                let problem = format!("the process there {}: {REMEDY}", obscurity.of_peer());
                self.note_unreached(peer.address.clone(), problem);
            }
            Ok(Admission::NoUser) if peer.dialled => {
                let problem = "no process of this machine has the other end".to_owned();
                self.note_unreached(peer.address.clone(), problem);
            }
            Ok(Admission::OtherUser(user)) => {
                self.report_user(Some(user), "runs as another user", peer);
                send_refusal(socket).await;
            }
            Ok(Admission::Unidentified(obscurity)) => {
                self.report_user(None, obscurity.of_peer(), peer);
                send_refusal(socket).await;
            }
            // This is usually a probe of the port, so it is not reported.
            Ok(Admission::NoUser) => send_refusal(socket).await,
            Err(error) => tracing::debug!(peer = peer.address, %error, "connection lost"),
        }
        false
    }

    fn report_user(&self, user: Option<u32>, what: &'static str, peer: &Peer) {
        self.shared.counters.unsecured.fetch_add(1, Ordering::Relaxed);
        if let Some(before) = self.shared.events.notice(peer.source(), what) {
            tracing::warn!(peer = peer.address, user, before, "not connected: it {what}: {REMEDY}");
            self.shared.events.report(peer.fault(what));
        }
    }
}

async fn send_refusal(socket: &mut Socket) {
    let mut frame = Vec::new();
    Encoder::new().frame_alone(&Message::Refuse(Refusal::OtherUser), &mut frame);
    let send = async {
        socket.write_all(&frame).await?;
        socket.shutdown().await?;
        // Closing with unread bytes would reset the connection and discard the refusal.
        drain(&mut socket.take(LINGER_BYTES)).await;
        io::Result::Ok(())
    };
    let _ = timeout(LINGER, send).await;
}

const REMEDY: &str = "give all nodes a secret, or set `insecure` on this member to admit all users";
