//! Tests with an external CA: intermediates, several revocation lists, certificate profiles and a
//! new root.

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{DnType, ExtendedKeyUsagePurpose};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer};

use super::*;
use crate::security::issuer::{Issuer, Signed};
use crate::security::revoked::Revoked;

impl Authority {
    /// Creates an intermediate CA, with a copy of this CA's `ca.pem`. All intermediates have the
    /// same name.
    fn intermediate(&self, serial: u64) -> Self {
        self.intermediate_with(serial, &[], KeyPair::generate().unwrap())
    }

    fn intermediate_with(
        &self,
        serial: u64,
        purposes: &[ExtendedKeyUsagePurpose],
        key: KeyPair,
    ) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "intermediate");
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        (params.serial_number, params.extended_key_usages) = (Some(serial.into()), purposes.into());
        let issuer = CertifiedIssuer::signed_by(params, key, &self.issuer).unwrap();
        let this = Self { issuer, dir: tempfile::tempdir().unwrap() };
        for file in [CA_FILE, DATAGRAM_FILE] {
            fs::copy(self.path(file), this.path(file)).unwrap();
        }
        this
    }

    /// As [`Authority::pair`], with this CA's certificate in the chain.
    fn chain(&self, subject_path: &str, serial: u32) -> (String, String) {
        let (certificate, key) = self.pair(subject_path, serial);
        (certificate + &self.issuer.pem(), key)
    }

    fn member_for(&self, purposes: &[ExtendedKeyUsagePurpose]) -> (String, String) {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.subject_alt_names = vec![SanType::URI("ring://ring/member/a".try_into().unwrap())];
        params.extended_key_usages = purposes.into();
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    /// The keys of this directory, with another certificate.
    fn read(&self, pair: &(String, String)) -> Result<Keys, KeysError> {
        self.put(pair);
        Keys::read(&self.dir)
    }
}

/// The faults that the accepting and the dialling side find in each other's chain.
async fn handshake(accepting: &Keys, dialling: &Keys) -> [Option<Fault>; 2] {
    let (near, far) = tokio::io::duplex(1 << 16);
    let (accepted, dialled) = tokio::join!(accepting.accept(near), dialling.dial(far));
    [accepted, dialled].map(|side| side.err().and_then(|it| it.fault).filter(Fault::is_refusal))
}

/// Asserts whether `node` refuses `peer` as revoked, on both sides of a connection.
async fn assert_revoked(node: &Keys, peer: &Keys, is_revoked: bool) {
    let expected = is_revoked.then_some(Fault::Revoked);
    assert_eq!(handshake(node, peer).await, [expected.clone(), None]);
    assert_eq!(handshake(peer, node).await, [None, expected]);
}

#[tokio::test]
async fn a_revoked_intermediate_ends_everything_below_it_wherever_its_certificate_is() {
    let root = Authority::new();
    let (upper, sibling) = (root.intermediate(7), root.intermediate(8));
    let lower = upper.intermediate(9);
    let above = upper.issuer.pem();
    let spared = sibling.read(&sibling.chain("member/c", 7)).unwrap();
    // `sent` lists the intermediates that the peer sends. `trusted` lists the intermediates that
    // `ca.pem` holds in addition to the root.
    for (sent, trusted) in [
        (lower.issuer.pem() + &above, String::new()),
        (lower.issuer.pem(), above.clone()),
        (String::new(), lower.issuer.pem() + &above),
    ] {
        let (certificate, key) = lower.pair("member/b", 100);
        let pair = (certificate + &sent, key);
        for place in [&root, &lower] {
            place.write(CA_FILE, &(root.issuer.pem() + &trusted));
        }
        let peer = lower.read(&pair).unwrap();
        for (serial, is_revoked) in [(9, false), (7, true)] {
            root.write(REVOKED_FILE, &root.list(&[serial]));
            let node = root.read(&root.pair("member/a", 100)).unwrap();
            assert_revoked(&node, &peer, is_revoked).await;
            assert_revoked(&node, &spared, false).await;
        }
        assert!(root.read(&pair).unwrap_err().problem.contains("it was revoked"));
    }
}

#[tokio::test]
async fn a_revoked_intermediate_ends_connections_and_gossip() {
    let (root, b) = (Authority::new(), MemberId::joiner(1));
    let (member, below) = (root.member().await, root.intermediate(7));
    let keys = |subject_path| below.read(&below.chain(subject_path, 100)).unwrap();
    let (client, mut events) = (client(&member, keys("client/x")).await, member.events());
    client.partition("p").put("k", "v").await.unwrap();
    let _wire = Wire::greet(&member, &keys("member/b"), b).await;
    let is_introduced = || member.inner.shared.access.introduced().contains(&b);
    assert!(is_introduced());

    let mut seen = client.events();
    root.revoke(&member, &[7]);
    assert!(!is_introduced());
    let ended = async {
        while !matches!(seen.next().await.unwrap(), Event::PeerDisconnected { .. }) {}
        loop {
            if let Event::PeerFault { what, .. } = events.next().await.unwrap() {
                return what;
            }
        }
    };
    let what = tokio::time::timeout(Duration::from_secs(60), ended).await;
    assert_eq!(what, Ok("its certificate was revoked"));
}

#[tokio::test]
async fn each_list_revokes_only_what_its_own_key_has_signed() {
    let root = Authority::new();
    let (a, c) = (root.intermediate(1), root.intermediate(3));
    let b = root.intermediate_with(2, &[], KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap());
    let peers = [(&a, 10, true), (&a, 20, false), (&b, 10, false), (&b, 20, true), (&c, 30, true)]
        .map(|(ca, serial, is_revoked)| (ca.read(&ca.chain("member/b", serial)), is_revoked));
    let lists = [b.list(&[20]), root.list(&[3]), a.list(&[10])].concat();
    a.write(REVOKED_FILE, &lists);
    let own = a.chain("member/a", 100);
    let problem = a.read(&own).unwrap_err().problem;
    assert!(problem.starts_with("list 1 of 3 is not signed by a CA that this node"), "{problem}");

    for (file, text) in [(REVOKED_FILE, lists.clone()), (CA_FILE, root.issuer.pem())] {
        a.write(REVOKED_FILE, &lists);
        a.write(file, &(text + &b.issuer.pem()));
        let node = a.read(&own).unwrap();
        for (peer, is_revoked) in &peers {
            assert_revoked(&node, peer.as_ref().unwrap(), *is_revoked).await;
        }
    }
    let foreign = Authority::new().intermediate(1);
    a.write(REVOKED_FILE, &(foreign.list(&[10]) + &foreign.issuer.pem()));
    assert!(a.read(&own).unwrap_err().problem.contains("is not signed by"));
}

#[test]
fn a_root_that_shares_a_revoked_serial_number_is_not_revoked() {
    let mut params = CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.serial_number = Some(1.into());
    let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let root = Authority { issuer, ..Authority::new() };
    root.write(CA_FILE, &root.issuer.pem());
    root.write(REVOKED_FILE, &root.list(&[1]));
    root.read(&root.chain("member/a", 2)).unwrap();
    root.read(&root.chain("member/a", 1)).unwrap_err();
}

#[test]
fn a_renewal_that_leaves_a_list_without_its_issuer_is_warned_of() {
    let root = Authority::new();
    let (a, b) = (root.intermediate(1), root.intermediate(2));
    a.write(REVOKED_FILE, &a.list(&[7]));
    let follower = &mut Follower::new(a.read(&a.chain("member/a", 100)).unwrap());
    a.put(&b.chain("member/a", 100));
    a.logs(follower, &["took the new certificate", "append the certificate of the intermediate"]);
    assert_eq!(follower.keys.revoked().len(), 1);

    a.write(REVOKED_FILE, &[a.list(&[7]), a.issuer.pem(), b.list(&[7])].concat());
    a.logs(follower, &["2 revoked"]);
    Keys::read(&a.dir).unwrap();
}

#[test]
fn a_member_keeps_a_certificate_with_which_it_can_be_dialled() {
    let root = Authority::new();
    let narrow = root.intermediate_with(1, &[ClientAuth], KeyPair::generate().unwrap());
    let follower = &mut root.follower(100);
    for pair in [root.member_for(&[ClientAuth]), narrow.chain("member/a", 100)] {
        root.put(&pair);
        root.logs(follower, &["lacks the extended key usage serverAuth"]);
        let started = Keys::read(&root.dir).unwrap();
        assert!(started.notice().unwrap().contains("no node can dial this member"));

        root.put(&root.member_for(&[ClientAuth]));
        root.logs(&mut Follower::new(started), &["took the new certificate"]);
        root.put(&root.member_for(&[ClientAuth, ServerAuth]));
        root.logs(follower, &["took the new certificate"]);
    }
    root.put(&root.member_for(&[ServerAuth]));
    root.logs(follower, &["client authentication"]);
    assert_eq!(root.read(&narrow.chain("client/x", 100)).unwrap().notice(), None);
}

#[test]
fn a_bundle_with_a_new_root_holds_up_no_renewal() {
    let (old, new) = (Authority::new(), Authority::new());
    let follower = &mut old.follower(100);
    old.write(CA_FILE, &(old.issuer.pem() + &new.issuer.pem()));
    old.put(&old.pair("member/a", 200));
    old.logs(follower, &["took the new certificate", "ca.pem: it adds or removes a CA"]);
    old.put(&new.pair("member/a", 300));
    old.logs(follower, &["not issued by the CA in ca.pem at this node's start"]);

    let restarted = &mut Follower::new(Keys::read(&old.dir).unwrap());
    old.write(CA_FILE, &(new.issuer.pem() + &old.issuer.pem()));
    old.logs(restarted, &[]);
    old.write(CA_FILE, &new.issuer.pem());
    old.logs(restarted, &["which needs a restart"]);
}

#[test]
fn a_list_that_is_intact_but_unsupported_is_not_called_damaged() {
    for (list, problem) in [(VERSION_1, "has version 1"), (NO_EXTENSIONS, "with extensions")] {
        let message = Revoked::parse(list.as_bytes(), &[], &[]).unwrap_err();
        assert!(message.contains(problem) && message.contains("`crlnumber`"), "{message}");
    }
}

#[test]
fn no_changed_or_missing_byte_of_a_list_passes_the_signature_check() {
    let root = Authority::new();
    let certificate = CertificateDer::from_pem_slice(root.issuer.pem().as_bytes()).unwrap();
    let issuer = Issuer::of(&certificate).unwrap();
    let list = CertificateRevocationListDer::from_pem_slice(root.list(&[7]).as_bytes()).unwrap();
    let is_signed = |der: &[u8]| Signed::parse(der).is_some_and(|it| issuer.has_signed(&it));
    assert!(is_signed(&list));
    for at in 0..list.len() {
        let mut changed = list.to_vec();
        changed[at] ^= 1;
        assert!(!is_signed(&changed) && !is_signed(&list[..at]), "{at}");
    }
}

/// Written by `openssl ca -gencrl` without `crlnumber`.
const VERSION_1: &str = "\
-----BEGIN X509 CRL-----
MIGSMDswCgYIKoZIzj0EAwIwDzENMAsGA1UEAwwEdGVzdBcNMjYxMjI1MjM0MzAw
WhcNMjcwMTI0MjM0MzAwWjAKBggqhkjOPQQDAgNHADBEAiBfZr2++cpRjX8rk/w6
rdltgz1qj2romHFP0R4rGjNvJAIgN27MP0XEkWlRqU9B56mD/RfbJOQ2OXcHYslS
Qm0emI4=
-----END X509 CRL-----
";
/// Like `VERSION_1`, but written after a revocation with a reason.
const NO_EXTENSIONS: &str = "\
-----BEGIN X509 CRL-----
MIG6MGICAQEwCgYIKoZIzj0EAwIwDzENMAsGA1UEAwwEdGVzdBcNMjYxMjI1MjM0
MzAwWhcNMjcwMTI0MjM0MzAwWjAiMCACAQcXDTI2MDEwMTAwMDAwMFowDDAKBgNV
HRUEAwoBATAKBggqhkjOPQQDAgNIADBFAiEArudmg5vE1OjUT0uJlueaKJQFmAS3
yXGq5n/7ea+ixGwCIDE0cKIWcx2/7jpZ7kLqhJkjX+q5Mp+2Jds2KYMcp0JG
-----END X509 CRL-----
";
