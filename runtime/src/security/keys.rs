//! A node's keys, as files in a directory.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ring_core::rights::Right;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, Error, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite};

use super::datagram::DatagramKeys;
use super::fault::Fault;
use super::files::{CA_FILE, CERTIFICATE_FILE, DATAGRAM_FILE, Files, KEY_FILE, REVOKED_FILE};
use super::issuer::{Issuer, Signed};
use super::revoked::Revoked;
use super::subject::{Role, Subject};
use super::tls::{Failed, Proof, Secured, Tls, client_verifier, provider};

/// A node's credentials for mutual TLS. Cheap to clone. `ring keys new` creates the files:
///
/// | file | contents |
/// |---|---|
/// | `ca.pem` | the certificate of the cluster's CA |
/// | `certificate.pem` | the node's certificate, and any intermediates |
/// | `key.pem` | the certificate's private key |
/// | `datagram.keys` | the datagram keys; members only |
/// | `revoked.pem` | the revocation list of each CA that has revoked anything |
///
/// A `Keys` value is immutable. If a node's keys were read from a directory, the node reloads
/// changed files from that directory within 1 s.
#[derive(Clone)]
pub struct Keys {
    inner: Arc<Inner>,
}

#[derive(Clone)]
struct Inner {
    place: PathBuf,
    /// The absolute path, because the working directory may change. `None` if there are no files.
    dir: Option<PathBuf>,
    own: Arc<Credentials>,
    revoked: Arc<Revoked>,
    /// Built from `own` and `revoked`.
    tls: Tls,
    /// The datagram keys and the contents of their file.
    datagram: Option<(DatagramKeys, Vec<u8>)>,
    /// The CA of the accepted secret, during a rotation.
    accepted: Option<Issuer>,
}

/// A node's certificate, with its key and its CA.
struct Credentials {
    authority: Authority,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    subject: Subject,
    right: Right,
    /// The expiry time in seconds since the Unix epoch.
    expires: u64,
    /// False if this is a member's certificate that is not valid for a TLS server. No peer can dial
    /// such a member.
    fits_role: bool,
}

/// The certificates of `ca.pem`.
#[derive(Clone)]
struct Authority {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

/// Why keys are unusable. The error reveals no key material.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeysError {
    /// The file or directory.
    pub path: PathBuf,
    /// The problem and its remedy.
    pub problem: String,
    /// Whether the certificate is not valid yet. Only this problem resolves itself over time.
    pub(super) is_early: bool,
}

impl Keys {
    /// Reads the files from a directory, and checks that they match and are currently valid.
    ///
    /// # Errors
    /// Fails if a file is missing or damaged, or the key does not match the certificate. Also fails
    /// if the certificate was not issued by the CA, has expired, was revoked, or names no member or
    /// client.
    pub fn read(dir: impl AsRef<Path>) -> Result<Self, KeysError> {
        let dir = dir.as_ref();
        let Files { authority, certificate, key, datagram, revoked } = Files::read(dir);
        warn_if_open(&key.path);
        let authority = Authority::parse(dir, authority.needed()?)?;
        let own = Credentials::parse(dir, authority, certificate.needed()?, key.needed()?)?;
        let absolute = std::path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf());
        let revoked = own.parse_list(dir, revoked.optional()?)?;
        Self::new(dir, Some(absolute), own, revoked, datagram.optional()?)?.unless_revoked()
    }

    /// Creates keys from the contents of the same files (PEM). Such keys are never reloaded and
    /// have no revocation list.
    ///
    /// # Errors
    /// The same as [`Keys::read`]. Errors name the files without a directory.
    pub fn from_pem(
        authority: &[u8],
        certificate: &[u8],
        key: &[u8],
        datagram: Option<&str>,
    ) -> Result<Self, KeysError> {
        let place = Path::new("");
        let own = Credentials::parse(place, Authority::parse(place, authority)?, certificate, key)?;
        Self::new(place, None, own, Revoked::default(), datagram.map(str::as_bytes))
    }

    fn new(
        place: &Path,
        dir: Option<PathBuf>,
        own: Credentials,
        revoked: Revoked,
        datagram: Option<&[u8]>,
    ) -> Result<Self, KeysError> {
        let (own, revoked) = (Arc::new(own), Arc::new(revoked));
        let tls = own.tls(place, &revoked)?;
        let place = place.to_path_buf();
        let inner = Inner { place, dir, own, revoked, tls, datagram: None, accepted: None };
        let keys = Self { inner: Arc::new(inner) };
        match datagram {
            Some(file) => keys.with_datagram(file),
            None => Ok(keys),
        }
    }

    /// The certificate's subject.
    #[must_use]
    pub fn subject(&self) -> &Subject {
        &self.inner.own.subject
    }

    /// The permission that the certificate grants.
    #[must_use]
    #[doc(alias = "permission")]
    pub fn right(&self) -> Right {
        self.inner.own.right
    }

    /// The datagram keys, if any.
    #[must_use]
    pub fn datagram(&self) -> Option<&DatagramKeys> {
        self.inner.datagram.as_ref().map(|(keys, _)| keys)
    }

    /// The earliest expiry time of the certificate and its intermediates.
    #[must_use]
    pub fn expires(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(self.inner.own.expires)
    }

    /// The expiry time in seconds since the Unix epoch.
    pub(crate) fn expires_at(&self) -> u64 {
        self.inner.own.expires
    }

    /// Checks that the keys match the node's cluster, role and name.
    pub(crate) fn fit(&self, cluster: &str, client: bool, name: &str) -> Result<(), String> {
        let own = self.subject();
        let place = self.inner.place.display();
        if own.cluster != cluster {
            return Err(format!(
                "the keys in {place} are for {own}, but the cluster is \"{cluster}\": use the \
                 keys of that cluster, or correct its name"
            ));
        }
        match (own.role, client) {
            (Role::Client | Role::Member, true) => Ok(()),
            (Role::Member, false) if own.name == name => Ok(()),
            (Role::Member, false) => Err(format!(
                "the keys in {place} are for {own}, but this member is \"{name}\": give each \
                 member its own"
            )),
            (Role::Client, false) => Err(format!(
                "the keys in {place} are for {own}, but a member needs member keys (`ring keys \
                 add --member {name}`)"
            )),
        }
    }

    /// A warning if the certificate is revoked, expires soon, or belongs to a member but is not
    /// valid for a TLS server.
    pub(crate) fn notice(&self) -> Option<String> {
        let own = &self.inner.own;
        let problem = if self.is_revoked() {
            "was revoked".into()
        } else {
            expiring(own.expires, UnixTime::now().as_secs())
                .or_else(|| (!own.fits_role).then(|| NO_SERVER.into()))?
        };
        let then = if self.dir().is_some() { "replace the file" } else { "restart this node" };
        Some(format!(
            "the certificate {} {problem}: make a new one (`ring keys renew`) and {then}",
            self.inner.place.join(CERTIFICATE_FILE).display()
        ))
    }

    /// Whether a certificate of a peer's chain is revoked.
    pub(crate) fn revokes(&self, proof: &Proof) -> bool {
        self.revoked().breaks(&proof.chain)
    }

    /// Marks a trusted CA as that of the accepted secret, and adds that secret's datagram key.
    pub(super) fn accepting(mut self, authority: &CertificateDer<'_>, datagram: &[u8; 32]) -> Self {
        let inner = Arc::make_mut(&mut self.inner);
        inner.accepted = Issuer::of(authority);
        if let Some((keys, _)) = &mut inner.datagram {
            keys.accept(datagram);
        }
        self
    }

    /// Whether a peer's certificate comes from the accepted secret.
    pub(crate) fn is_of_accepted_secret(&self, proof: &Proof) -> bool {
        let Some(authority) = &self.inner.accepted else { return false };
        let signed = proof.chain.first().and_then(|certificate| Signed::parse(certificate));
        signed.is_some_and(|signed| authority.has_signed(&signed))
    }

    pub(crate) async fn accept<S>(&self, socket: S) -> Result<Secured<S>, Failed<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.inner.tls.accept(socket).await
    }

    pub(crate) async fn dial<S>(&self, socket: S) -> Result<Secured<S>, Failed<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.inner.tls.dial(socket).await
    }
}

/// Methods that build updated keys after files have changed.
impl Keys {
    pub(super) fn dir(&self) -> Option<&Path> {
        self.inner.dir.as_deref()
    }

    pub(super) fn revoked(&self) -> &Revoked {
        &self.inner.revoked
    }

    pub(super) fn datagram_file(&self) -> Option<&[u8]> {
        self.inner.datagram.as_ref().map(|(_, file)| &**file)
    }

    /// Parses a revocation list. This also works after this node's certificate has expired.
    pub(super) fn parse_list(&self, pem: Option<&[u8]>) -> Result<Revoked, KeysError> {
        self.inner.own.parse_list(&self.inner.place, pem)
    }

    pub(super) fn with_revoked(&self, revoked: Revoked) -> Result<Self, KeysError> {
        self.with(Arc::clone(&self.inner.own), Arc::new(revoked))
    }

    pub(super) fn with_datagram(&self, file: &[u8]) -> Result<Self, KeysError> {
        let keys = DatagramKeys::parse(&String::from_utf8_lossy(file))
            .map_err(|error| self.wrong(DATAGRAM_FILE, &error.to_string()))?;
        let datagram = Some((keys, file.to_vec()));
        Ok(Self { inner: Arc::new(Inner { datagram, ..Inner::clone(&self.inner) }) })
    }

    /// Fails if the contents of `ca.pem` differ from the CA in use.
    pub(super) fn check_authority(&self, pem: &[u8]) -> Result<(), KeysError> {
        let new = Authority::parse(&self.inner.place, pem)?.roots.roots;
        let old = &self.inner.own.authority.roots.roots;
        if new.iter().all(|root| old.contains(root)) && old.iter().all(|root| new.contains(root)) {
            return Ok(());
        }
        Err(self.wrong(CA_FILE, "it adds or removes a CA, which needs a restart"))
    }

    /// Returns the keys with a new certificate for the same subject, issued by the CA in use.
    /// Returns `None` if the certificate is unchanged.
    pub(super) fn renewed(
        &self,
        certificate: &[u8],
        key: &[u8],
    ) -> Result<Option<Self>, KeysError> {
        let old = &self.inner.own;
        let new = Credentials::parse(&self.inner.place, old.authority.clone(), certificate, key)?;
        if new.subject != old.subject {
            let problem = format!("it is for {}, and this node is {}", new.subject, old.subject);
            return Err(self.wrong(CERTIFICATE_FILE, &problem));
        }
        if new.chain == old.chain && new.key == old.key {
            return Ok(None);
        }
        // A member that only dials can start with a certificate that is not valid for a TLS server,
        // and may renew it with another such certificate.
        if old.fits_role && !new.fits_role {
            return Err(self.wrong(CERTIFICATE_FILE, &format!("it {NO_SERVER}: make a new one")));
        }
        self.with(Arc::new(new), Arc::clone(&self.inner.revoked))?.unless_revoked().map(Some)
    }

    /// Returns keys for a client that skips its own permission checks.
    #[cfg(test)]
    pub(super) fn unchecked(mut self) -> Self {
        let inner = Arc::get_mut(&mut self.inner).unwrap();
        Arc::get_mut(&mut inner.own).unwrap().right = Right::Admin;
        self
    }

    fn with(&self, own: Arc<Credentials>, revoked: Arc<Revoked>) -> Result<Self, KeysError> {
        let tls = own.tls(&self.inner.place, &revoked)?;
        Ok(Self { inner: Arc::new(Inner { own, revoked, tls, ..Inner::clone(&self.inner) }) })
    }

    fn unless_revoked(self) -> Result<Self, KeysError> {
        let problem = "it was revoked, or a CA above it was: make a new one (`ring keys renew`)";
        if self.is_revoked() { Err(self.wrong(CERTIFICATE_FILE, problem)) } else { Ok(self) }
    }

    fn is_revoked(&self) -> bool {
        self.revoked().breaks(&self.inner.own.chain)
    }

    fn wrong(&self, file: &str, problem: &str) -> KeysError {
        KeysError::new(self.inner.place.join(file), problem.into())
    }
}

impl Credentials {
    fn parse(
        dir: &Path,
        authority: Authority,
        certificate: &[u8],
        key: &[u8],
    ) -> Result<Self, KeysError> {
        let wrong = |file: &str, problem: String| KeysError::new(dir.join(file), problem);
        let roots = &authority.roots;
        let chain = certificates(certificate).map_err(|p| wrong(CERTIFICATE_FILE, p))?;
        // Discard the parser's error, which could quote key material.
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| wrong(KEY_FILE, "holds no private key in PEM".into()))?;
        let (subject, right) = Subject::with_right(&chain[0])
            .map_err(|error| wrong(CERTIFICATE_FILE, error.to_string()))?;
        let now = UnixTime::now();
        check_own(dir, roots, &chain, now)?;
        let expires = expiry(roots, &chain).map_err(|e| wrong(CERTIFICATE_FILE, e.to_string()))?;
        let fits_role = subject.role == Role::Client || is_server(roots, &chain, now);
        Ok(Self { authority, chain, key, subject, right, expires, fits_role })
    }

    fn parse_list(&self, dir: &Path, pem: Option<&[u8]>) -> Result<Revoked, KeysError> {
        let Some(pem) = pem else { return Ok(Revoked::default()) };
        Revoked::parse(pem, &self.authority.certificates, &self.chain[1..])
            .map_err(|problem| KeysError::new(dir.join(REVOKED_FILE), problem))
    }

    fn tls(&self, dir: &Path, revoked: &Arc<Revoked>) -> Result<Tls, KeysError> {
        let roots = &self.authority.roots;
        Tls::new(roots, &self.chain, &self.key, &self.subject.cluster, revoked).map_err(|e| {
            let problem = format!("it and {CERTIFICATE_FILE} cannot be used together: {e}");
            KeysError::new(dir.join(KEY_FILE), problem)
        })
    }
}

impl Authority {
    fn parse(dir: &Path, pem: &[u8]) -> Result<Self, KeysError> {
        let wrong = |problem| KeysError::new(dir.join(CA_FILE), problem);
        let (certificates, mut roots) = (certificates(pem).map_err(wrong)?, RootCertStore::empty());
        for root in &certificates {
            roots.add(root.clone()).map_err(|error| wrong(format!("not a CA: {error}")))?;
        }
        Ok(Self { certificates, roots })
    }
}

/// Shows the location and the subject, but no key material.
impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys")
            .field("place", &self.inner.place)
            .field("subject", self.subject())
            .finish_non_exhaustive()
    }
}

impl KeysError {
    fn new(path: PathBuf, problem: String) -> Self {
        Self { path, problem, is_early: false }
    }
}

impl fmt::Display for KeysError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.problem)
    }
}

impl std::error::Error for KeysError {}

/// All certificates of a PEM file; at least one.
fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) | Err(_) => Err("holds no certificate in PEM".into()),
    }
}

/// Checks that peers would accept this certificate at the given time.
fn check_own(
    dir: &Path,
    roots: &RootCertStore,
    chain: &[CertificateDer<'static>],
    at: UnixTime,
) -> Result<(), KeysError> {
    let wrong = |problem| KeysError::new(dir.join(CERTIFICATE_FILE), problem);
    let verifier = client_verifier(&Arc::new(roots.clone()), &provider())
        .map_err(|error| wrong(error.to_string()))?;
    let checked = verifier.verify_client_cert(&chain[0], &chain[1..], at);
    checked.map(drop).map_err(|error| {
        let fault = Fault::of_tls(&error);
        let problem = if fault == Fault::Expired {
            "it has expired: make a new one (`ring keys renew`)".into()
        } else if fault == Fault::NotYetValid {
            "it is not valid yet: correct this machine's clock".into()
        } else if fault == Fault::Foreign {
            format!(
                "it was not issued by the CA in {CA_FILE} at this node's start: use files from \
                 the same CA"
            )
        } else {
            fault.to_string()
        };
        KeysError { is_early: fault == Fault::NotYetValid, ..wrong(problem) }
    })
}

/// Whether the dialling side of a connection accepts this chain at that time.
fn is_server(roots: &RootCertStore, chain: &[CertificateDer<'static>], at: UnixTime) -> bool {
    let algorithms = provider().signature_verification_algorithms.all;
    ParsedCertificate::try_from(&chain[0]).is_ok_and(|own| {
        verify_server_cert_signed_by_trust_anchor(&own, roots, &chain[1..], at, algorithms).is_ok()
    })
}

/// The time at which peers stop accepting this chain, in seconds since the Unix epoch.
fn expiry(roots: &RootCertStore, chain: &[CertificateDer<'static>]) -> Result<u64, Error> {
    let verifier = client_verifier(&Arc::new(roots.clone()), &provider())?;
    let mut at = UnixTime::since_unix_epoch(NEVER);
    // Check again at each expiry time: another certificate of the chain may expire earlier.
    while let Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) =
        verifier.verify_client_cert(&chain[0], &chain[1..], at)
        && not_after < at
    {
        at = not_after;
    }
    Ok(at.as_secs())
}

/// Returns a warning if the certificate's expiry time `at` is near or has passed.
fn expiring(at: u64, now: u64) -> Option<String> {
    match at.checked_sub(now) {
        Some(left) if left > SOON.as_secs() => None,
        Some(left) => Some(format!("expires in {} days", left / DAY.as_secs())),
        None => Some("has expired, so no new connection can be established".into()),
    }
}

fn warn_if_open(path: &Path) {
    use std::os::unix::fs::PermissionsExt;
    if let Ok(about) = fs::metadata(path)
        && about.permissions().mode() & 0o077 != 0
    {
        tracing::warn!(path = %path.display(), "others may read this private key: chmod 600 it");
    }
}

const NO_SERVER: &str =
    "lacks the extended key usage serverAuth in its chain, so no node can dial this member";
/// A warning is logged for a certificate that expires within this time.
const SOON: Duration = Duration::from_secs(14 * 86_400);
/// How often a warning about keys is repeated.
pub(super) const DAY: Duration = Duration::from_secs(86_400);
/// The last second of the year 9999, which is the latest possible expiry of a certificate (RFC
/// 5280, section 4.1.2.5).
const NEVER: Duration = Duration::from_secs(253_402_300_799);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_warnings_start_two_weeks_ahead() {
        let (day, at) = (DAY.as_secs(), 1_000 * DAY.as_secs());
        assert_eq!(expiring(at, at - 15 * day), None);
        assert_eq!(expiring(at, at - 14 * day).as_deref(), Some("expires in 14 days"));
        assert_eq!(expiring(at, at).as_deref(), Some("expires in 0 days"));
        assert!(expiring(at, at + 1).is_some_and(|problem| problem.contains("has expired")));
    }
}
