//! Determines which CA has signed a certificate or a revocation list.
//!
//! webpki verifies a signature only as part of the path of an end-entity certificate. A node must
//! also verify the revocation lists of CAs that are not on its own path. This module therefore
//! parses the few fields that a signature check needs (RFC 5280, sections 4.1 and 5.1).

use rustls_pki_types::CertificateDer;

use super::tls::provider;

/// The identity of a CA: its name and public key. The name alone is not enough, because a replaced
/// intermediate often keeps its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Issuer {
    name: Vec<u8>,
    /// The contents of its `SubjectPublicKeyInfo`.
    key: Vec<u8>,
}

/// A certificate or a revocation list. Each field is the contents of a DER element.
pub(super) struct Signed<'a> {
    /// A certificate's serial number, or a list's version. `None` for a version 1 list.
    pub(super) number: Option<&'a [u8]>,
    issuer: &'a [u8],
    /// The signed bytes, including their tag and length.
    message: &'a [u8],
    algorithm: &'a [u8],
    signature: &'a [u8],
}

impl Issuer {
    /// The subject of a certificate, or `None` if the certificate is malformed.
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let anchor = webpki::anchor_from_trusted_cert(certificate).ok()?;
        Some(Self { name: anchor.subject.to_vec(), key: anchor.subject_public_key_info.to_vec() })
    }

    pub(super) fn has_signed(&self, signed: &Signed<'_>) -> bool {
        let mut info = &*self.key;
        let (Some(kind), Some(key)) = (take(&mut info, SEQUENCE), take_bits(&mut info)) else {
            return false;
        };
        self.name == signed.issuer
            && provider().signature_verification_algorithms.all.iter().any(|algorithm| {
                *algorithm.public_key_alg_id() == *kind
                    && *algorithm.signature_alg_id() == *signed.algorithm
                    && algorithm.verify_signature(key, signed.message, signed.signature).is_ok()
            })
    }
}

impl<'a> Signed<'a> {
    /// Returns `None` if the bytes are malformed.
    pub(super) fn parse(mut der: &'a [u8]) -> Option<Self> {
        let whole = take(&mut der, SEQUENCE)?;
        let mut rest = whole;
        let mut fields = take(&mut rest, SEQUENCE)?;
        let message = &whole[..whole.len() - rest.len()];
        let (algorithm, signature) = (take(&mut rest, SEQUENCE)?, take_bits(&mut rest)?);
        let _version = take(&mut fields, CERTIFICATE_VERSION);
        let number = take(&mut fields, INTEGER);
        let _algorithm = take(&mut fields, SEQUENCE)?;
        let issuer = take(&mut fields, SEQUENCE)?;
        Some(Self { number, issuer, message, algorithm, signature })
    }
}

/// Removes the first DER element if it has this tag, and returns its contents (X.690, section 8.1).
fn take<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (&first, rest) = input.strip_prefix(&[tag])?.split_first()?;
    let (len, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
            (digits.iter().fold(0, |len, &digit| (len << 8) | usize::from(digit)), rest)
        }
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(len)?;
    *input = rest;
    Some(contents)
}

/// As [`take`], for a bit string of whole bytes.
fn take_bits<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    take(input, BIT_STRING)?.strip_prefix(&[0])
}

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const SEQUENCE: u8 = 0x30;
const CERTIFICATE_VERSION: u8 = 0xa0;
