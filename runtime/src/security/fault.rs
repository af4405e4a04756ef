//! Why a connection could not be secured.

use std::fmt;
use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, PeerIncompatible};

use super::subject::{Role, Subject, SubjectError};

/// Why a connection could not be secured, as seen by the reporting node. The message includes the
/// remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The peer presented no certificate.
    NoCertificate,
    /// The peer's certificate has expired.
    Expired,
    /// The peer's certificate is not valid yet.
    NotYetValid,
    /// The peer's certificate was issued by another CA.
    Foreign,
    /// The peer's certificate, or that of a CA above it, was revoked.
    Revoked,
    /// The peer's certificate is for another purpose, malformed, or has no subject.
    BadCertificate {
        /// A description of the problem.
        problem: String,
    },
    /// The peer's certificate is for another cluster.
    OtherCluster {
        /// The certificate's subject.
        certificate: Subject,
    },
    /// A member was dialled, but the peer presented a client's certificate.
    NotAMember {
        /// The certificate's subject.
        certificate: Subject,
    },
    /// The peer claimed an identity that does not match its certificate.
    OtherName {
        /// The certificate's subject.
        certificate: Subject,
        /// The identity that the peer claimed.
        claim: Subject,
    },
    /// The peer does not use TLS.
    NotTls,
    /// The peer uses TLS, but this node has no keys.
    WantsTls,
    /// The peer sent more data than a handshake needs.
    TooMuch,
    /// The handshake timed out.
    TooSlow,
    /// The peer closed the connection during the handshake.
    Cut,
    /// The peer rejected this node's certificate as expired or not yet valid.
    RefusedExpired,
    /// The peer rejected this node's certificate as issued by another CA.
    RefusedForeign,
    /// The peer rejected this node for presenting no certificate.
    RefusedMissing,
    /// The peer rejected this node's certificate for another reason.
    RefusedOther {
        /// The TLS alert that the peer sent.
        alert: String,
    },
    /// Any other violation of TLS.
    Protocol {
        /// A description of the violation.
        problem: String,
    },
}

impl Fault {
    /// A short, fixed summary of the fault.
    #[must_use]
    pub fn what(&self) -> &'static str {
        match self {
            Self::NoCertificate => "presents no certificate",
            Self::Expired => "its certificate has expired",
            Self::NotYetValid => "its certificate is not valid yet",
            Self::Foreign => "its certificate is from another CA",
            Self::Revoked => "its certificate was revoked",
            Self::BadCertificate { .. } => "its certificate cannot be used",
            Self::OtherCluster { .. } => "its certificate is for another cluster",
            Self::NotAMember { .. } => "its certificate is not a member's",
            Self::OtherName { .. } => "its certificate names another node",
            Self::NotTls => "does not speak TLS",
            Self::WantsTls => "speaks TLS",
            Self::TooMuch => "sends too much before it is authenticated",
            Self::TooSlow => "takes too long for the TLS handshake",
            Self::Cut => "closed the connection in the TLS handshake",
            Self::RefusedExpired => "refused this node's certificate as expired",
            Self::RefusedForeign => "refused this node's certificate as issued by another CA",
            Self::RefusedMissing => "refused this node for lack of a certificate",
            Self::RefusedOther { .. } => "refused this node's certificate",
            Self::Protocol { .. } => "violates the TLS protocol",
        }
    }

    /// The summary and full message for a node that uses a secret instead of keys. `None` if the
    /// usual text also applies to such a node.
    pub(crate) fn with_secret(&self) -> Option<(&'static str, String)> {
        let (what, remedy) = match self {
            Self::Foreign | Self::RefusedForeign => {
                ("has another secret, or keys", "give all nodes the same secret".into())
            }
            Self::OtherCluster { certificate: Subject { cluster, .. } } => (
                "belongs to another cluster",
                format!("its name is {cluster:?}, and a secret works only with the same name"),
            ),
            Self::RefusedOther { .. } => (
                "refused this node's certificate",
                "give all nodes the same secret and the same cluster name".into(),
            ),
            Self::OtherName { claim, .. } => (
                "has the place of another member",
                format!(
                    "the cluster knows that place as {:?}: correct its name, its list of members, \
                     or the address",
                    claim.name
                ),
            ),
            Self::NoCertificate | Self::NotTls | Self::TooSlow | Self::Cut => {
                (self.what(), "does it have the secret, as this node does?".into())
            }
            Self::Expired
            | Self::NotYetValid
            | Self::Revoked
            | Self::BadCertificate { .. }
            | Self::NotAMember { .. }
            | Self::WantsTls
            | Self::TooMuch
            | Self::RefusedExpired
            | Self::RefusedMissing
            | Self::Protocol { .. } => return None,
        };
        Some((what, format!("it {what}: {remedy}")))
    }

    /// Whether this node rejected the peer's certificate.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            Self::NoCertificate
            | Self::Expired
            | Self::NotYetValid
            | Self::Foreign
            | Self::Revoked
            | Self::BadCertificate { .. }
            | Self::OtherCluster { .. }
            | Self::NotAMember { .. }
            | Self::OtherName { .. } => true,
            Self::NotTls
            | Self::WantsTls
            | Self::TooMuch
            | Self::TooSlow
            | Self::Cut
            | Self::RefusedExpired
            | Self::RefusedForeign
            | Self::RefusedMissing
            | Self::RefusedOther { .. }
            | Self::Protocol { .. } => false,
        }
    }

    /// Classifies an error of a TLS stream. Returns `None` for a socket error.
    pub(crate) fn of_io(error: &io::Error) -> Option<Self> {
        let inner = error.get_ref()?;
        if let Some(fault) = inner.downcast_ref::<Self>() {
            return Some(fault.clone());
        }
        inner.downcast_ref::<Error>().map(Self::of_tls)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the enums of rustls may grow")]
    pub(crate) fn of_tls(error: &Error) -> Self {
        match error {
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::InvalidCertificate(error) => Self::of_certificate(error),
            Error::AlertReceived(alert) => Self::of_alert(*alert),
            Error::InvalidMessage(InvalidMessage::InvalidContentType) => Self::NotTls,
            Error::PeerIncompatible(PeerIncompatible::SupportedVersionsExtensionRequired) => {
                Self::Protocol { problem: "it offers no TLS 1.3".into() }
            }
            other => Self::Protocol { problem: other.to_string() },
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the enums of rustls may grow")]
    fn of_certificate(error: &CertificateError) -> Self {
        match error {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => Self::Expired,
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                Self::NotYetValid
            }
            CertificateError::Revoked => Self::Revoked,
            // A foreign CA with the same name causes a bad signature.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => Self::Foreign,
            CertificateError::Other(other) if let Some(fault) = other.0.downcast_ref::<Self>() => {
                fault.clone()
            }
            other => Self::BadCertificate { problem: other.to_string() },
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "the enums of rustls may grow")]
    fn of_alert(alert: AlertDescription) -> Self {
        match alert {
            AlertDescription::CertificateExpired => Self::RefusedExpired,
            AlertDescription::UnknownCA | AlertDescription::DecryptError => Self::RefusedForeign,
            AlertDescription::CertificateRequired => Self::RefusedMissing,
            AlertDescription::CertificateRevoked => {
                Self::RefusedOther { alert: "it was revoked".into() }
            }
            // libring's own checks of the cluster, role and name cause this alert.
            AlertDescription::CertificateUnknown => Self::RefusedOther {
                alert: "it is for another cluster, or not for this side of a connection".into(),
            },
            other => Self::RefusedOther { alert: format!("{other:?}") },
        }
    }

    pub(crate) fn of_subject(error: SubjectError) -> Self {
        Self::BadCertificate { problem: error.to_string() }
    }

    /// Wraps the fault for rustls, which returns it inside its own error.
    pub(crate) fn into_certificate_error(self) -> Error {
        let other = rustls::OtherError(std::sync::Arc::new(self));
        Error::InvalidCertificate(CertificateError::Other(other))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoCertificate => f.write_str(
                "it presents no certificate: give it keys of this cluster (`ring keys add`, \
                 --keys)",
            ),
            Self::Expired => f.write_str(
                "its certificate has expired: issue a new one (`ring keys renew`), or check the \
                 clocks of both nodes",
            ),
            Self::NotYetValid => {
                write!(f, "its certificate is not valid yet: check the clocks of both nodes")
            }
            Self::Foreign => f.write_str(
                "its certificate is from another CA: issue its keys with this cluster's CA (`ring \
                 keys add`)",
            ),
            Self::Revoked => f.write_str(
                "its certificate cannot be used: it was revoked; issue a new one (`ring keys renew`)",
            ),
            Self::BadCertificate { problem } => write!(
                f,
                "its certificate cannot be used: {problem}; issue a new one (`ring keys renew`)"
            ),
            Self::OtherCluster { certificate } => write!(
                f,
                "its certificate is for another cluster ({certificate}): correct the address, or \
                 its keys"
            ),
            Self::NotAMember { certificate } => write!(
                f,
                "a member was expected, but its certificate is for {certificate}: correct the \
                 address, or its keys"
            ),
            Self::OtherName { certificate, claim } => write!(
                f,
                "it introduced itself as {claim}, but its certificate is for {certificate}: {}",
                match claim.role {
                    Role::Client => "correct the address, or its keys",
                    Role::Member => "give each member its own keys",
                }
            ),
            Self::NotTls => f.write_str(
                "it does not speak TLS: give it keys (`ring keys`, --keys), because this node \
                 uses TLS",
            ),
            Self::WantsTls => write!(
                f,
                "it speaks TLS and this node has no keys: give this node the cluster's keys \
                 (--keys), or the cluster's secret"
            ),
            Self::TooMuch => write!(f, "it sends more than a TLS handshake needs"),
            Self::TooSlow => f.write_str(
                "it took too long for the TLS handshake: does it have keys, as this node does?",
            ),
            Self::Cut => write!(
                f,
                "it closed the connection in the TLS handshake: does it have keys, as this node \
                 does?"
            ),
            Self::RefusedExpired => write!(
                f,
                "it refused this node's certificate, which has expired: make a new one (`ring \
                 keys renew`), or check the clocks of both nodes"
            ),
            Self::RefusedForeign => write!(
                f,
                "it refused this node's certificate, which is from another CA: issue this node's \
                 keys with the cluster's CA (`ring keys add`)"
            ),
            Self::RefusedMissing => write!(
                f,
                "it refused this node, which presented no certificate: give this node keys (`ring \
                 keys add`, --keys)"
            ),
            Self::RefusedOther { alert } => write!(
                f,
                "it refused this node's certificate ({alert}): correct the address, or the keys"
            ),
            Self::Protocol { problem } => write!(f, "the TLS handshake failed: {problem}"),
        }
    }
}

impl std::error::Error for Fault {}
