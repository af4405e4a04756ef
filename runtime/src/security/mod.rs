//! Authentication and encryption: mutual TLS for connections, and shared keys for datagrams.
//!
//! A cluster has its own certificate authority (CA). The CA issues a certificate to each node. A
//! member's certificate names the member and the cluster, and a client's certificate marks it as a
//! client ([`Subject`]). A node with [`Keys`] uses only TLS 1.3. Both sides of a connection present
//! a certificate, and both make these checks:
//!
//! 1. The certificate was issued by the CA, is currently valid, and may be used for this side of a
//!    connection (in `tls`: chain, time, purpose, revocation).
//! 2. The certificate is for this cluster, and a dialled peer is a member (in `tls`).
//! 3. The cluster, name and id in libring's own handshake (`Hello`, `Welcome`) match the
//!    certificate (in the connection's reader, by `Subject::fits`). A member therefore cannot
//!    impersonate another member, and a client cannot act as a member. A client may use either kind
//!    of certificate, since a member has all permissions anyway.
//!
//! With a [`Secret`], each node derives the CA and issues its own certificate. The owner of a
//! shared member's directory needs none on its socket (`node/connection/directory.rs`).
//!
//! A connection is unauthenticated until it has passed these checks. `Limits::strangers` limits the
//! number of such connections. Each connection may send only the bytes that a handshake needs.
//! `Timers::handshake` limits the duration of the TLS handshake, and then of libring's own
//! handshake.
//!
//! TLS sessions are never resumed, so every connection checks the certificate, including its
//! expiry. Key material never appears in log output, errors or `Debug` output.
//!
//! A running node reloads changed files from its key directory (`reload`). A connection is closed
//! when a certificate in its peer's chain is revoked. A connection carries only the messages that
//! the peer's [`Right`] permits.
//!
//! # Limits
//!
//! - A node knows only the revocations in its own key directory.
//! - An established connection stays up when its certificates expire. The next connection is
//!   rejected.
//! - Changing the CA requires a restart.

pub mod datagram;
mod fault;
pub mod files;
mod issuer;
mod keys;
mod notices;
mod reload;
mod revoked;
mod secret;
mod subject;
mod tls;

pub use fault::Fault;
pub use keys::{Keys, KeysError};
pub use ring_core::rights::{Denied, Right};
pub use secret::Secret;
pub use subject::{Role, Subject, SubjectError};

pub(crate) use notices::{NoticeSource, Notices};
pub(crate) use reload::follow;
pub(crate) use secret::QUOTES;
pub(crate) use tls::{Metered, Proof};

#[cfg(test)]
mod tests;
