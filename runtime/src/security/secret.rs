//! A shared secret, from which each node derives its own [`Keys`].
//!
//! Argon2id (RFC 9106) stretches the secret to 64 bytes, salted with a label and the cluster's
//! name. The first half is the Ed25519 key of the cluster's CA, and the second is the datagram key.
//! At each start, a node generates a new key and signs a certificate for itself. The result is used
//! like keys that were read from files.
//!
//! During a rotation, a node also trusts the CA and the datagram key of a second, *accepted*
//! secret. It never signs or seals with those.
//!
//! The derivation and the CA's name are part of the protocol: nodes that differ in either of them
//! cannot connect.

mod weakness;

use std::collections::VecDeque;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use std::{fmt, io, process, thread};

use argon2::{Algorithm, Argon2, Params, Version};
use aws_lc_rs::signature::Ed25519KeyPair;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, PKCS_ED25519, SanType, date_time_ymd,
};
use ring_core::ConfigError;
use ring_core::ids::len_u64;

use self::weakness::Weakness;
use super::datagram;
use super::keys::Keys;
use super::subject::{Role, Subject};
use crate::sys::locks::{Mutex, MutexGuard};

/// A secret that all members and clients of a cluster share, in place of [`Keys`]. Cheap to clone.
///
/// Anyone who has the secret has all permissions. Anyone who can reach a member can test guesses
/// offline, so use a long random value, such as the output of `openssl rand -hex 32`. Unless
/// [`insecure`](crate::Options::insecure) is set, a member refuses a secret that is shorter than 16
/// bytes, or looks like a path, an unexpanded variable or a placeholder.
#[derive(Clone)]
pub struct Secret {
    bytes: Arc<[u8]>,
    /// Differs from this secret, and accepts no other.
    accepted: Option<Arc<Secret>>,
}

/// The key material that all nodes of a cluster derive from its secret.
#[derive(Clone, Copy)]
struct Derived {
    authority_seed: [u8; 32],
    datagram_key: [u8; 32],
}

/// The most recently used derivations, each with its secret and cluster name. The newest is last.
type Cache = VecDeque<(Secret, String, Derived)>;

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Secret {
    /// The maximum length of a secret, in bytes.
    pub const BYTES_MAX: usize = 4096;

    /// Creates a secret from any bytes. A leading UTF-8 byte order mark and trailing CR and LF are
    /// removed, so a file and a variable with the same text give the same secret.
    ///
    /// # Errors
    /// The secret is empty, or longer than [`Secret::BYTES_MAX`].
    pub fn new(secret: impl AsRef<[u8]>) -> Result<Self, ConfigError> {
        let wrong = |problem| Err(ConfigError { field: "secret", problem });
        let given = secret.as_ref();
        let mut bytes = given.strip_prefix("\u{feff}".as_bytes()).unwrap_or(given);
        while let [rest @ .., b'\r' | b'\n'] = bytes {
            bytes = rest;
        }
        if bytes.is_empty() {
            return wrong(format!("empty; {GENERATE}"));
        }
        if bytes.len() > Self::BYTES_MAX {
            return wrong(format!("longer than {} bytes; {GENERATE}", Self::BYTES_MAX));
        }
        Ok(Self { bytes: bytes.into(), accepted: None })
    }

    /// Reads a secret from a file.
    ///
    /// # Errors
    /// The file cannot be read, or [`Secret::new`] rejects its contents.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let path = path.as_ref();
        let wrong = |problem: String| ConfigError {
            field: "secret_file",
            problem: format!("{}: {problem}", path.display()),
        };
        let mut bytes = Vec::new();
        // The path may name an endless device.
        File::open(path)
            .and_then(|file| file.take(len_u64(2 * Self::BYTES_MAX)).read_to_end(&mut bytes))
            .map_err(|error| wrong(error.to_string()))?;
        Self::new(bytes).map_err(|error| wrong(error.problem))
    }

    /// Makes a node also accept the peers that use `other`. The node itself still uses this secret.
    /// Only one other secret is accepted: the last one given, without any that it accepts itself.
    ///
    /// To replace a secret without an outage, restart all members and clients three times: with
    /// `old.accepting(new)`, then with `new.accepting(old)`, and then with `new`.
    #[must_use]
    pub fn accepting(self, other: Self) -> Self {
        let differs = other.bytes != self.bytes;
        let other = Self { bytes: other.bytes, accepted: None };
        Self { bytes: self.bytes, accepted: differs.then(|| Arc::new(other)) }
    }

    /// Whether a node with this secret also accepts another.
    pub(crate) fn has_accepted(&self) -> bool {
        self.accepted.is_some()
    }

    /// The warning of a node that starts. It reports every accepted secret: nothing fails if that
    /// is wrong or forgotten, so nothing else would reveal it.
    pub(crate) fn warning(&self) -> Option<String> {
        let mut all = self.problems();
        all.extend(self.has_accepted().then(|| ACCEPTS_ANOTHER.to_owned()));
        (!all.is_empty()).then(|| all.join("; "))
    }

    /// A warning for each secret that an editor or a shell seems to have changed. They show nothing
    /// of the secrets. Repairing a secret instead would change the keys of an existing cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        let odd = |which: &str, secret: &Self| {
            let (problem, remedy) = oddity(&secret.bytes)?;
            Some(format!(
                "the {which} {problem}, and is used as it is: unless all nodes have it in this \
                 form, {remedy}"
            ))
        };
        let accepted = self.accepted.as_deref();
        let all = [odd("secret", self), accepted.and_then(|it| odd("accepted secret", it))];
        all.into_iter().flatten().collect()
    }

    /// Refuses a secret that can be guessed. The main secret of a client is exempt: it connects
    /// only to members that have the same one, and those have decided.
    pub(crate) fn check_strength(&self, is_client: bool) -> Result<(), ConfigError> {
        let main = (!is_client).then_some(self);
        for (field, secret, remedy) in [
            ("secret", main, GENERATE),
            ("accept_secret", self.accepted.as_deref(), "leave it out to accept no second secret"),
        ] {
            if let Some(weakness) = secret.and_then(|secret| Weakness::of(&secret.bytes)) {
                let problem = format!("{weakness}; {remedy}. {ROTATE}");
                return Err(ConfigError { field, problem });
            }
        }
        Ok(())
    }

    /// Issues the keys of one node. Blocks during key derivation, unless the result is cached.
    pub(crate) fn issue(&self, subject: &Subject) -> io::Result<Keys> {
        let derive = |secret: &Self| secret.derive_cached(&subject.cluster);
        let accepted = self.accepted.as_deref().map(derive).transpose();
        let keys = accepted.and_then(|accepted| derive(self)?.issue(subject, accepted));
        keys.map_err(|e| io::Error::other(format!("cannot derive keys from the secret: {e}")))
    }

    /// Derives the key material, using the cache. The cache stays locked meanwhile, so nodes that
    /// start together share one derivation.
    fn derive_cached(&self, cluster: &str) -> Result<Derived, Failure> {
        match lock_cache() {
            Some(mut cache) => self.derive_with(&mut cache, cluster),
            None => self.derive(cluster),
        }
    }

    fn derive_with(&self, cache: &mut Cache, cluster: &str) -> Result<Derived, Failure> {
        let found = cache
            .iter()
            .position(|(secret, name, _)| secret.bytes == self.bytes && name == cluster);
        let derived = match found.and_then(|at| cache.remove(at)) {
            Some((_, _, derived)) => derived,
            None => self.derive(cluster)?,
        };
        if cache.len() == CACHED_MAX {
            cache.pop_front();
        }
        cache.push_back((self.clone(), cluster.to_owned(), derived));
        Ok(derived)
    }

    fn derive(&self, cluster: &str) -> Result<Derived, Failure> {
        let params = Params::new(MEMORY_KIB, PASSES, 1, None)?;
        let salt = [SALT_LABEL, cluster.as_bytes()].concat();
        let mut halves = [[0; 32]; 2];
        let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
        argon2.hash_password_into(&self.bytes, &salt, halves.as_flattened_mut())?;
        let [authority_seed, datagram_key] = halves;
        Ok(Derived { authority_seed, datagram_key })
    }
}

/// Shows nothing of the secret, not even its length.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secret").finish_non_exhaustive()
    }
}

impl Derived {
    fn authority(&self) -> Result<CertifiedIssuer<'static, KeyPair>, Failure> {
        let key = Ed25519KeyPair::from_seed_unchecked(&self.authority_seed)?.to_pkcs8v1()?;
        let mut params = timeless(AUTHORITY_NAME);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Ok(CertifiedIssuer::self_signed(params, KeyPair::try_from(key.as_ref())?)?)
    }

    fn issue(&self, subject: &Subject, accepted: Option<Self>) -> Result<Keys, Failure> {
        let (authority, key) = (self.authority()?, KeyPair::generate_for(&PKCS_ED25519)?);
        let is_member = subject.role == Role::Member;
        let mut params = timeless(subject.role.as_str());
        params.subject_alt_names = vec![SanType::URI(subject.to_uri().try_into()?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        params.extended_key_usages.extend(is_member.then_some(ExtendedKeyUsagePurpose::ServerAuth));
        let certificate = params.signed_by(&key, &authority)?;
        let datagram = is_member.then(|| datagram::file_with(self.datagram_key));
        let mut trusted = authority.pem();
        if let Some(accepted) = accepted {
            trusted.push_str(&accepted.authority()?.pem());
        }
        let keys = Keys::from_pem(
            trusted.as_bytes(),
            certificate.pem().as_bytes(),
            key.serialize_pem().as_bytes(),
            datagram.as_deref(),
        )?;
        Ok(match accepted {
            Some(accepted) => keys.accepting(accepted.authority()?.der(), &accepted.datagram_key),
            None => keys,
        })
    }
}

/// What is unusual about a secret, and the remedy. Only text is examined, because random bytes may
/// begin or end with anything.
fn oddity(bytes: &[u8]) -> Option<(&'static str, &'static str)> {
    if is_utf16(bytes) {
        return Some(("is UTF-16 text", "save it as UTF-8"));
    }
    let text = str::from_utf8(bytes).ok()?;
    let is_blank = |c: char| c.is_whitespace() || ['\u{200b}', '\u{feff}'].contains(&c);
    if text.contains(|c: char| c.is_control() && !c.is_whitespace()) {
        None
    } else if text.starts_with(is_blank) || text.ends_with(is_blank) {
        Some(("begins or ends with white space", "remove the white space"))
    } else if text.strip_prefix(QUOTES).is_some_and(|rest| rest.ends_with(QUOTES)) {
        Some(("is in quotes", "remove the quotes"))
    } else if is_assignment(text) {
        Some(("has the form NAME=VALUE", "give only the value"))
    } else {
        None
    }
}

/// Whether most 16-bit units are printable ASCII, in either byte order.
fn is_utf16(bytes: &[u8]) -> bool {
    let (units, _) = bytes.as_chunks::<2>();
    let ascii = units.iter().filter(|unit| matches!(unit, [0, b' '..=b'~'] | [b' '..=b'~', 0]));
    ascii.count() > (units.len() / 2).max(3)
}

/// Whether a text is a line of an environment file. The padding of Base64 is no assignment.
fn is_assignment(text: &str) -> bool {
    let Some((name, _)) = text.trim_end_matches('=').split_once('=') else { return false };
    let name = name.trim_start_matches("export ").trim_end();
    let is_variable = name.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'));
    (is_variable && name.len() >= 3) || name.to_ascii_lowercase().contains("secret")
}

/// Parameters for a certificate that is valid at any time. An expiry would protect nothing, since a
/// holder of the secret can issue another certificate.
fn timeless(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    (params.not_before, params.not_after) =
        (date_time_ymd(1970, 1, 1), date_time_ymd(9999, 12, 31));
    params
}

/// Locks the cache with a bounded wait, because a child of `fork()` may have inherited the lock
/// without the thread that holds it. Returns `None` if the caller must proceed without the cache.
fn lock_cache() -> Option<MutexGuard<'static, Cache>> {
    static CACHE: Mutex<Cache> = Mutex::new(VecDeque::new());
    static LAST_HOLDER: AtomicU32 = AtomicU32::new(0);
    for attempt in 0..LOCK_ATTEMPTS {
        if let Some(cache) = CACHE.try_lock() {
            LAST_HOLDER.store(process::id(), Ordering::Relaxed);
            return Some(cache);
        }
        // Always retry once: a thread of this process may hold the lock without having stored its
        // process id yet.
        if attempt > 0 && LAST_HOLDER.load(Ordering::Relaxed) != process::id() {
            break;
        }
        thread::sleep(LOCK_PAUSE);
    }
    None
}

const SALT_LABEL: &[u8] = b"libring shared secret 1\0";
const MEMORY_KIB: u32 = 32 << 10;
const PASSES: u32 = 4;
const AUTHORITY_NAME: &str = "libring shared secret";
const CACHED_MAX: usize = 16;
const LOCK_ATTEMPTS: u32 = 1000;
const LOCK_PAUSE: Duration = Duration::from_millis(5);
pub(crate) const QUOTES: [char; 7] = ['"', '\'', '`', '“', '”', '‘', '’'];
const ACCEPTS_ANOTHER: &str = "this node also accepts a second secret, which grants all \
                               permissions: remove it when the rotation has ended";
const ROTATE: &str = "If a cluster already uses it, set `insecure` before the upgrade (for the \
                      command, RING_INSECURE=true), and then rotate the secret";
const GENERATE: &str = "generate one with `openssl rand -hex 32`";

#[cfg(test)]
mod tests;
