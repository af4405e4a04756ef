//! Makes administrative calls visible: their log output, and the time of the last backup.

use std::time::Duration;

use ring_core::io::AdminCall;

use super::Node;
use super::metrics::look;
use crate::request::{BACKUP, Request};

/// Logs a call that `member` leads. `ring serve` prints this target by default.
pub(super) fn log(call: &AdminCall, certificate: Option<&str>, member: &str) {
    let AdminCall { caller, name, gateway, what, .. } = call;
    let role = if caller.is_client() { "client" } else { "member" };
    // Only a gateway sees the certificates of its clients.
    let origin = match (certificate, gateway) {
        (Some(certificate), _) => format!(" with the certificate {certificate:?}"),
        (None, Some(gateway)) => format!(" behind the gateway {gateway:?}"),
        (None, None) => String::new(),
    };
    tracing::info!(target: "libring::admin", member, "{role} {name:?}{origin} asks to {what}");
}

impl Node {
    /// Notifies the connected members of a complete backup. It waits only until the requests are
    /// queued, and ignores failures.
    pub(crate) async fn announce_backup(&self) {
        let members = look(&self.inner.shared, |view, _| view.reached_members()).await;
        let mut calls = Vec::new();
        for member in members.unwrap_or_default() {
            let request = Request::new(BACKUP).one_way().deadline(NOTICE_TIMEOUT);
            calls.extend(self.call_member(member, request));
        }
        for call in calls {
            drop(call.response().await);
        }
    }
}

const NOTICE_TIMEOUT: Duration = Duration::from_secs(1);
