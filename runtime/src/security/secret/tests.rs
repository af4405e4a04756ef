use rcgen::PublicKeyData;
use rustls::RootCertStore;
use rustls_pki_types::UnixTime;

use super::*;
use crate::security::tls::{client_verifier, provider};

fn secret() -> Secret {
    Secret::new("correct horse").unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]).map(|digit| format!("{digit:x}")).collect()
}

fn roots(authority: &CertifiedIssuer<'static, KeyPair>) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add(authority.der().clone()).unwrap();
    roots
}

/// The keys were computed with the reference implementation of Argon2 and with OpenSSL. A release
/// that fails this test cannot connect to earlier releases.
#[test]
fn the_derivation_never_changes() {
    let derived = secret().derive_cached("shop").unwrap();
    let authority = derived.authority().unwrap();
    assert_eq!(
        hex(authority.key().der_bytes()),
        "872e7dae013dbfe9f88362836308ad39402908793c70cb20aaed9b58aa8d72dd"
    );
    // Certificates refer to their issuer by these bytes: a common name, as a UTF8String.
    let name = b"\x31\x1e\x30\x1c\x06\x03\x55\x04\x03\x0c\x15libring shared secret";
    assert_eq!(*roots(&authority).roots[0].subject, *name);

    let subject = Subject { cluster: "shop".into(), role: Role::Member, name: "a".into() };
    let keys = secret().issue(&subject).unwrap();
    let line = b"\nseal 1 331abfa667533d230405a12e54d2284790f2678b1f0b757b89060df079c432ce\n";
    assert!(keys.datagram_file().unwrap().ends_with(line));
}

#[test]
fn certificates_are_valid_at_any_clock_time() {
    let derived = Derived { authority_seed: [1; 32], datagram_key: [2; 32] };
    let year_9000 = 221_845_392_000;
    let subject = Subject { cluster: "shop".into(), role: Role::Client, name: "a".into() };
    assert!(derived.issue(&subject, None).unwrap().expires_at() > year_9000);

    let authority = derived.authority().unwrap();
    let certificate = timeless("a").signed_by(&KeyPair::generate().unwrap(), &authority).unwrap();
    let verifier = client_verifier(&Arc::new(roots(&authority)), &provider()).unwrap();
    for seconds in [0, year_9000] {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        verifier.verify_client_cert(certificate.der(), &[], now).unwrap();
    }
}

#[test]
fn the_cache_keeps_the_most_recently_used_derivations() {
    let made_up = |n| Derived { authority_seed: [n; 32], datagram_key: [n; 32] };
    let entries = (0..).take(CACHED_MAX).map(|n| (secret(), format!("c{n}"), made_up(n)));
    let mut cache: Cache = entries.collect();
    let mut seed = |secret: Secret, cluster| secret.derive_with(&mut cache, cluster).unwrap();
    assert_eq!(seed(secret(), "c0").authority_seed, [0; 32]);
    assert_ne!(seed(Secret::new("another").unwrap(), "c0").authority_seed, [0; 32]);
    let has =
        |cluster| cache.iter().any(|(it, name, _)| it.bytes == secret().bytes && name == cluster);
    assert_eq!((cache.len(), has("c0"), has("c1")), (CACHED_MAX, true, false));
}

#[test]
fn a_byte_order_mark_and_line_ends_are_not_part_of_a_secret() {
    let bytes = |text: &str| Secret::new(text).map(|secret| secret.bytes.to_vec());
    for text in ["a b", "a b\n", "a b\r\n", "a b\r", "\u{feff}a b\r\n\r\n"] {
        assert_eq!(bytes(text).unwrap(), b"a b", "{text:?}");
    }
    for text in [" a", "a ", "\na", "a\nb", "a\0", &"a".repeat(Secret::BYTES_MAX)] {
        assert_eq!(bytes(text).unwrap(), text.as_bytes(), "{text:?}");
    }
    for text in ["", "\n", "\u{feff}\r\n", &"a".repeat(Secret::BYTES_MAX + 1)] {
        assert_eq!(bytes(text).unwrap_err().field, "secret", "{text:?}");
    }
}

#[test]
fn a_warning_names_what_is_odd_about_a_secret() {
    let warning = |bytes: &[u8]| Secret::new(bytes).unwrap().warning().unwrap();
    for (cause, texts) in [
        ("white space", ["c0ffee \n", "\tc0ffee", "c0ffee\u{a0}"]),
        ("quotes", ["\"c0ffee\"\r\n", "'c0ffee'", "“c0ffee”"]),
        ("NAME=", ["RING_SECRET=c0ffee==", "export KEY='c0ffee'", "secret = c0ffee"]),
    ] {
        for text in texts {
            let warning = warning(text.as_bytes());
            assert!(warning.contains(cause) && !warning.contains("c0ffee"), "{text}: {warning}");
        }
    }
    for text in ["c0ffee", "\u{feff}c0ffée\r\n"] {
        for encode in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(encode).collect();
            assert!(warning(&bytes).contains("UTF-16"), "{bytes:?}");
        }
    }
}

#[test]
fn an_accepted_secret_is_checked_and_never_shown() {
    let both = secret().accepting(Secret::new("'c0ffee'").unwrap());
    assert!(both.warning().unwrap().starts_with("the accepted secret is in quotes"));
    assert_eq!(format!("{both:?}"), "Secret { .. }");
    assert!(secret().accepting(both).accepted.is_none(), "it is the same secret");
}

fn accepting(other: impl AsRef<[u8]>) -> Secret {
    secret().accepting(Secret::new(other).unwrap())
}

#[test]
fn a_refusal_names_the_weak_secret_and_never_shows_it() {
    let strong = || Secret::new("3f9c0b7e5a1d48c2b6e0f7a9d3c15e84").unwrap();
    let weak = || Secret::new("/run/secrets/ring").unwrap();
    for (secret, is_client, expected) in [
        (strong(), false, None),
        (weak(), false, Some("secret")),
        (weak().accepting(strong()), false, Some("secret")),
        (strong().accepting(weak()), false, Some("accept_secret")),
        (weak().accepting(strong()), true, None),
        (strong().accepting(weak()), true, Some("accept_secret")),
    ] {
        let error = secret.check_strength(is_client).err();
        assert_eq!(error.as_ref().map(|error| error.field), expected);
        assert!(error.is_none_or(|error| !error.problem.contains("/run")));
    }
}

#[test]
fn a_generated_accepted_secret_is_reported_without_a_problem() {
    let texts =
        ["3f9c0b7e5a1d48c2b6e0f7a9d3c15e84", "/k3Jd+9aQ/0xLm2Zr7VbTg==", "$k3J!d9aQ#0xLm2Zr7"];
    let binary: Vec<u8> = (200..232).collect();
    for bytes in texts.map(str::as_bytes).into_iter().chain([&binary[..]]) {
        assert_eq!(accepting(bytes).warning().as_deref(), Some(ACCEPTS_ANOTHER), "{bytes:?}");
    }
}

#[test]
fn generated_secrets_cause_no_warning() {
    let texts = ["\u{feff}c0ffee\r\n", "correct horse", "QUJDRA==", "x7$=k'", "'tis"];
    let binary: [&[u8]; 4] = [b" \x9c\x41 ", b"\"\x01\x41\"", b"\xff\xfe\x41\0\x9c\x17", &[0; 32]];
    for bytes in texts.map(str::as_bytes).into_iter().chain(binary) {
        assert_eq!(Secret::new(bytes).unwrap().warning(), None, "{bytes:?}");
    }
}
