//! Certificates that the authority has revoked.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustls::server::WebPkiClientVerifier;
use rustls::{CertificateError, Error, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use webpki::{BorrowedCertRevocationList, CertRevocationList, EndEntityCert};

use super::tls::provider;

/// Revoked certificates, by issuer and serial number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Revoked(BTreeSet<(Vec<u8>, Vec<u8>)>);

impl Revoked {
    /// Reads a revocation list (RFC 5280, section 5) in PEM. It must be signed by the issuer of
    /// `own`, a chain that is valid at the time `at`. The list's own dates do not count.
    pub(super) fn parse(
        pem: &[u8],
        roots: &RootCertStore,
        own: &[CertificateDer<'static>],
        at: UnixTime,
    ) -> Result<Self, &'static str> {
        let lists: Vec<_> = CertificateRevocationListDer::pem_slice_iter(pem).collect();
        let [Ok(der)] = &*lists else { return Err(DAMAGED) };
        let list = BorrowedCertRevocationList::from_der(der).map_err(|_| DAMAGED)?;
        // webpki checks a list's signature only while it checks a certificate.
        let roots = Arc::new(roots.clone());
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
            .with_crls([der.clone()])
            .only_check_end_entity_revocation()
            .build()
            .map_err(|_| DAMAGED)?;
        match verifier.verify_client_cert(&own[0], &own[1..], at) {
            Ok(_) | Err(Error::InvalidCertificate(CertificateError::Revoked)) => {}
            Err(_) => return Err(FOREIGN),
        }
        let serials = list.into_iter().map(|entry| entry.map(|e| e.serial_number.to_vec()));
        let serials = serials.collect::<Result<Vec<_>, _>>().map_err(|_| DAMAGED)?;
        let issuer = CertRevocationList::from(list).issuer().to_vec();
        Ok(Self(serials.into_iter().map(|serial| (issuer.clone(), serial)).collect()))
    }

    pub(super) fn union(&self, other: &Self) -> Self {
        Self(&self.0 | &other.0)
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        EndEntityCert::try_from(certificate)
            .is_ok_and(|it| self.0.contains(&(it.issuer().to_vec(), it.serial().to_vec())))
    }

    /// For a handshake, whose alert then says why it failed.
    pub(super) fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        if self.contains(certificate) { Err(CertificateError::Revoked.into()) } else { Ok(()) }
    }
}

const DAMAGED: &str = "it is not one whole revocation list in PEM: copy the authority's again";
const FOREIGN: &str = "it is not signed by this node's authority: use files of one set";
