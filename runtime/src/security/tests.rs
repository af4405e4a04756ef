mod chains;

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use rcgen::{
    CertificateParams, CertificateRevocationListParams, CertifiedIssuer, KeyIdMethod, KeyPair,
    RevokedCertParams, SanType,
};
use ring_core::ids::{Boot, GroupId, MemberId, Seq, SessionId};
use ring_core::rights::Credential;
use ring_core::shard::command::ItemOutcome;
use ring_core::wire::message::{Hello, Identity, VERSION_MAX, VERSION_MIN};
use ring_core::wire::tunnel::Tunneled;
use ring_core::wire::{Decoder, Encoder, Message};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::files::{CA_FILE, CERTIFICATE_FILE, DATAGRAM_FILE, Files, KEY_FILE, REVOKED_FILE};
use super::keys::DAY;
use super::reload::Follower;
use super::tls::Secured;
use super::*;
use crate::backup::{BackupError, Control};
use crate::{Data, Error, Event, Node, Offset, Options, Range, Request, Response};

/// A CA, and the key directory of one node.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let this = Self { issuer, dir: tempfile::tempdir().unwrap() };
        this.write(CA_FILE, &this.issuer.pem());
        this.write(DATAGRAM_FILE, &datagram::new_file().unwrap());
        this
    }

    /// Issues a certificate with its key. The certificate is valid for `serial` days.
    fn pair(&self, subject_path: &str, serial: u32) -> (String, String) {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.serial_number = Some(u64::from(serial).into());
        params.not_after = (SystemTime::now() + DAY * serial + DAY / 2).into();
        let uri = format!("ring://ring/{subject_path}").try_into().unwrap();
        params.subject_alt_names = vec![SanType::URI(uri)];
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    fn list(&self, serials: &[u64]) -> String {
        let now = SystemTime::now();
        let entry = |&serial: &u64| RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: now.into(),
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: now.into(),
            next_update: (now + DAY).into(),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap().pem().unwrap()
    }

    fn path(&self, file: &str) -> PathBuf {
        self.dir.path().join(file)
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.path(file), text).unwrap();
    }

    fn put(&self, (certificate, key): &(String, String)) {
        self.write(CERTIFICATE_FILE, certificate);
        self.write(KEY_FILE, key);
    }

    fn follower(&self, serial: u32) -> Follower {
        self.put(&self.pair("member/a", serial));
        Follower::new(Keys::read(&self.dir).unwrap())
    }

    /// Checks all log output about changed files.
    #[track_caller]
    fn logs(&self, follower: &mut Follower, expected: &[&str]) {
        let mut look = || {
            [follower.on_files(Files::read(self.dir.path())), follower.warnings(Instant::now())]
                .concat()
        };
        assert_eq!(look(), [""; 0], "a copy may be in progress");
        let warnings = look();
        assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
        assert!(
            warnings.iter().zip(expected).all(|(warnings, part)| warnings.contains(part)),
            "{warnings:?}"
        );
        assert_eq!(look(), [""; 0], "each change is logged once");
    }

    fn keys(&self, subject_path: &str) -> Keys {
        self.numbered(subject_path, 100)
    }

    fn numbered(&self, subject_path: &str, serial: u32) -> Keys {
        let (ca, (certificate, key)) = (self.issuer.pem(), self.pair(subject_path, serial));
        let datagram = datagram::new_file().unwrap();
        Keys::from_pem(ca.as_bytes(), certificate.as_bytes(), key.as_bytes(), Some(&datagram))
            .unwrap()
    }

    /// Gives a running member a revocation list.
    fn revoke(&self, member: &Node, serials: &[u64]) {
        let keys = member.inner.shared.options.keys.as_ref().unwrap();
        let list = keys.parse_list(Some(self.list(serials).as_bytes())).unwrap();
        member.inner.shared.access.set_keys(&keys.with_revoked(list).unwrap());
    }

    /// A cluster of one, with a request handler and one stored key-value pair.
    async fn member(&self) -> Node {
        let (keys, listen) = (Some(self.keys("member/a")), Some("127.0.0.1:0".into()));
        let (name, data) = ("a".into(), Data::Memory);
        let options = Options { name, data, shards: 2, keys, listen, ..Options::default() };
        let member = Node::open(options).await.unwrap();
        member.handle("work", |_| async { Ok(Response::default()) }).unwrap();
        member.partition("p").put("k", "v").await.unwrap();
        member
    }
}

async fn client(member: &Node, keys: Keys) -> Node {
    let (join, keys) = (vec![member.address().unwrap().to_string()], Some(keys));
    Node::open(Options { client: true, join, keys, ..Options::default() }).await.unwrap()
}

/// A peer that sends single messages.
struct Wire {
    secured: Secured<TcpStream>,
    encoder: Encoder,
    decoder: Decoder,
}

impl Wire {
    /// Dials a node and completes the handshake.
    async fn greet(to: &Node, keys: &Keys, member: MemberId) -> Self {
        let mut wire = Self::send_hello(to, keys, member).await;
        assert!(matches!(wire.next().await, Message::Welcome(_)));
        wire
    }

    async fn send_hello(to: &Node, keys: &Keys, member: MemberId) -> Self {
        let socket = TcpStream::connect(to.address().unwrap()).await.unwrap();
        let secured = keys.dial(socket).await.map_err(|failed| failed.error).unwrap();
        let mut wire = Self { secured, encoder: Encoder::new(), decoder: Decoder::dialled() };
        wire.send(&Message::Hello(Self::hello(keys, member))).await;
        wire
    }

    fn hello(keys: &Keys, member: MemberId) -> Box<Hello> {
        let identity = Identity {
            cluster_name: "ring".into(),
            cluster: None,
            member,
            name: keys.subject().name.clone(),
            boot: Boot(9),
            earlier: Vec::new(),
            birth: 1,
            agreement: 1,
            ring: ring_core::ring::parameters(),
        };
        Box::new(Hello { version_min: VERSION_MIN, version_max: VERSION_MAX, who: identity })
    }

    async fn send(&mut self, message: &Message) {
        let mut bytes = Vec::new();
        self.encoder.push(message).unwrap();
        while self.encoder.frame(&mut bytes) {}
        self.secured.stream.write_all(&bytes).await.unwrap();
        self.secured.stream.flush().await.unwrap();
    }

    async fn until_closed(&mut self) {
        let mut rest = Vec::new();
        // The member closes without a TLS `close_notify`, which is an error here.
        let _: std::io::Result<usize> = self.secured.stream.read_to_end(&mut rest).await;
    }

    async fn next_in_tunnel(&mut self) -> Message {
        loop {
            if let Message::Tunnel { item: Tunneled::Data(message), .. } = self.next().await {
                return *message;
            }
        }
    }

    async fn next(&mut self) -> Message {
        loop {
            if let Some(message) = self.decoder.next().unwrap() {
                return message;
            }
            assert_ne!(self.secured.stream.read_buf(self.decoder.buffer()).await.unwrap(), 0);
        }
    }
}

#[test]
fn bad_files_never_replace_good_ones() {
    let (authority, other) = (Authority::new(), Authority::new());
    let follower = &mut authority.follower(100);
    let expires = follower.keys.expires();
    let (certificate, key) = authority.pair("member/a", 200);
    for (pair, problem) in [
        ((certificate[..200].into(), key.clone()), "holds no certificate"),
        ((certificate.clone(), String::new()), "holds no private key"),
        ((certificate.clone(), authority.pair("member/a", 201).1), "cannot be used together"),
        (authority.pair("member/b", 202), "it is for member \"b\""),
        (other.pair("member/a", 203), "not issued by the CA"),
    ] {
        authority.put(&pair);
        authority.logs(follower, &[problem]);
    }
    authority.write(CA_FILE, &other.issuer.pem());
    authority.logs(follower, &["a CA, which needs a restart"]);
    fs::remove_file(authority.path(CA_FILE)).unwrap();
    authority.write(DATAGRAM_FILE, "seal 1 ab");
    authority.write(REVOKED_FILE, &authority.list(&[7]));
    authority.logs(follower, &["1 revoked", "ca.pem: No such file", "datagram.keys: line 1"]);
    assert_eq!(follower.keys.expires(), expires);

    authority.write(CA_FILE, &authority.issuer.pem());
    authority.write(DATAGRAM_FILE, &datagram::new_file().unwrap());
    authority.put(&(certificate, key));
    authority.logs(follower, &["took the new certificate", "took the new keys"]);
    assert!(follower.keys.expires() > expires);
    assert_eq!(follower.keys.revoked().len(), 1);
}

#[test]
fn no_file_brings_a_revoked_certificate_back() {
    let authority = Authority::new();
    let follower = &mut authority.follower(100);
    let list = authority.list(&[7, 200]);
    authority.write(REVOKED_FILE, &list);
    authority.logs(follower, &["2 revoked"]);
    for (text, problem, starts) in [
        (&*authority.list(&[7]), "older than an earlier list", true),
        (&list[..150], "truncated", false),
        (&Authority::new().list(&[8]), "not signed by", false),
    ] {
        authority.write(REVOKED_FILE, text);
        authority.logs(follower, &[problem]);
        assert_eq!(Keys::read(&authority.dir).is_ok(), starts);
    }
    fs::remove_file(authority.path(REVOKED_FILE)).unwrap();
    authority.put(&authority.pair("member/a", 200));
    authority.logs(follower, &["it is gone", "certificate.pem: it was revoked"]);

    authority.write(REVOKED_FILE, &authority.list(&[100]));
    authority.logs(follower, &["3 revoked", "certificate.pem was revoked"]);
}

#[test]
fn a_node_warns_daily_that_its_certificate_expires_until_it_is_renewed() {
    let authority = Authority::new();
    let follower = &mut authority.follower(3);
    for days in 1..3 {
        let warning = follower.warnings(Instant::now() + DAY * days).concat();
        assert!(warning.contains("certificate.pem expires in 3 days: make a new one"), "{warning}");
    }
    authority.put(&authority.pair("member/a", 100));
    authority.logs(follower, &["took the new certificate"]);
    assert_eq!(follower.warnings(Instant::now() + DAY * 3), [""; 0]);
}

#[test]
fn an_unknown_right_is_no_right() {
    for subject_path in ["client/x/", "client/x/root", "client/x/read/p", "member/x/read"] {
        assert_eq!(Subject::parse(&format!("ring://ring/{subject_path}")), None, "{subject_path}");
    }
}

#[test]
fn a_writer_reaches_neither_the_registry_nor_the_answers_of_members() {
    let propose = |group, command: &[u8]| Message::Propose {
        group,
        session: SessionId(1),
        first: Seq(1),
        commands: vec![(Seq(1), vec![0].into()), (Seq(2), command.to_vec().into())],
    };
    assert_eq!(Right::of_message(&propose(GroupId(1), &[8])), Right::Write);
    for message in [
        propose(GroupId::DIRECTORY, &[0]),
        propose(GroupId(1), &[]),
        propose(GroupId(1), &[127]),
        // A backup command, with its variant number in two different encodings.
        propose(GroupId(1), &[9]),
        propose(GroupId(1), &[0x89, 0]),
        Message::Open { group: GroupId::DIRECTORY, nonce: 1 },
        Message::Proposed { group: GroupId(1), session: SessionId(1), outcomes: Vec::new() },
    ] {
        assert_eq!(Right::of_message(&message), Right::Admin, "{message:?}");
    }
}

#[tokio::test]
async fn calls_beyond_a_permission_are_denied() {
    let authority = Authority::new();
    let member = authority.member().await;
    member.topic("t").commit("log").await.unwrap();
    member.semaphore("s", 1).create().await.unwrap();
    for (has, subject_path) in
        Right::ALL.into_iter().zip(["client/x/read", "client/x/write", "client/x"])
    {
        let node = client(&member, authority.keys(subject_path)).await;
        let (p, id) = (node.partition("p"), member.whoami());
        let expected = |needs| (has < needs).then_some(Error::Denied(Denied { has, needs }));
        let transaction = node.transaction();
        transaction.get("p", "k").await.unwrap();
        for error in [
            transaction.commit().await.err(),
            p.put("k", "v").await.err(),
            p.delete("other").await.err(),
            node.lock("l").run(async |_| ()).await.err(),
            node.topic("t").commit("log").await.err(),
            node.request_to(id, Request::new("work")).await.err(),
        ] {
            assert_eq!(error, expected(Right::Write));
        }
        assert_eq!(node.set_replication(1).await.err(), expected(Right::Admin));
        assert_eq!(node.compact(id, |_| ()).await.err(), expected(Right::Admin));
        let scrub = Request::new("monitoring/verify").body("scrub");
        assert_eq!(node.request_to(id, scrub).await.err(), expected(Right::Admin));
        assert_eq!(node.finalize_upgrade(9).await.err(), expected(Right::Admin).map(Into::into));
        let dir = tempfile::tempdir().unwrap();
        let backup = node.backup(dir.path().join("backup"), Control::default()).await;
        let error = backup.err().map(|error| {
            let BackupError::Call(error) = error else { panic!("{error}") };
            error
        });
        assert_eq!(error, expected(Right::Admin));
        assert_eq!(fs::read_dir(&dir).unwrap().count(), usize::from(error.is_none()));
        assert_eq!(node.tell_to_leave(id, false).await.err(), expected(Right::Admin));

        assert_eq!(p.get("k").await.unwrap().unwrap().value, "v");
        p.scan(Range::default()).next().await.unwrap().unwrap();
        let mut tail = node.topic("t").tail(Offset::All).await.unwrap();
        assert_eq!(tail.next().await.unwrap().unwrap().body, "log");
        node.semaphore("s", 1).read().await.unwrap();
        node.status(id).await.unwrap();
        node.request_to(id, Request::new("monitoring/info")).await.unwrap();
        node.close().await.unwrap();
    }
    assert_eq!(member.connections().accepted, 3, "no connection was lost");
}

#[tokio::test]
async fn a_member_drops_forbidden_calls_of_an_unchecked_client() {
    let authority = Authority::new();
    let member = authority.member().await;
    let (id, mut events) = (member.whoami(), member.events());
    let reader = client(&member, authority.keys("client/x/read").unchecked()).await;
    let writer = client(&member, authority.keys("client/x/write").unchecked()).await;
    let short = Duration::from_millis(500);
    let p = reader.partition("p").with_deadline(short);
    let leave = crate::raw::Action::Leave { member: id, force: true };
    let (put, request, leave) = tokio::join!(
        p.put("k", "changed"),
        reader.request_to(id, Request::new("work").deadline(short)),
        writer.inner.shared.calls.ask("", leave, short),
    );
    for error in [put.unwrap_err(), request.unwrap_err(), leave.unwrap_err()] {
        assert!(matches!(error, Error::Failed(_) | Error::Request(_)), "{error}");
    }
    let what = loop {
        if let Event::PeerFault { what, .. } = events.next().await.unwrap() {
            break what;
        }
    };
    assert_eq!(what, "sent a message that its certificate does not allow");

    assert_eq!(reader.partition("p").get("k").await.unwrap().unwrap().value, "v");
    reader.request_to(id, Request::new("monitoring/info")).await.unwrap();
    assert!(reader.shard_loads(id).await.unwrap().iter().any(|load| load.calls > 0));
    assert_eq!(writer.status(id).await.unwrap().stays, None, "it has not asked to leave");
    assert_eq!(member.connections().accepted, 2, "no connection was lost");
}

#[tokio::test]
async fn a_write_beyond_the_right_ends_its_session_and_is_no_fault() {
    let authority = Authority::new();
    let member = authority.member().await;
    let (keys, mut events) = (authority.keys("client/x/read"), member.events());
    let mut wire = Wire::greet(&member, &keys, MemberId::client(5)).await;
    let (group, session, first) = (GroupId(1), SessionId(1), Seq(1));
    let commands = vec![(first, vec![0].into())];
    wire.send(&Message::Open { group, nonce: 1 }).await;
    wire.send(&Message::Propose { group, session, first, commands }).await;
    let outcomes = vec![(first, ItemOutcome::Expired)];
    let answer = Message::Proposed { group, session, outcomes };
    while wire.next().await != answer {}
    drop(wire);
    member.close().await.unwrap();
    while let Some(event) = events.next().await {
        assert!(!matches!(event, Event::PeerFault { .. }), "{event:?}");
    }
}

#[tokio::test]
async fn a_member_stays_introduced_until_all_its_certificates_are_revoked() {
    let (authority, b) = (Authority::new(), MemberId::joiner(1));
    let member = authority.member().await;
    let [old, new] = [101, 102].map(|serial| authority.numbered("member/b", serial));
    for keys in [&new].into_iter().chain([&old; 5]) {
        Wire::greet(&member, keys, b).await;
    }
    let is_introduced = || member.inner.shared.access.introduced().contains(&b);
    authority.revoke(&member, &[101]);
    assert!(is_introduced());
    authority.revoke(&member, &[101, 102]);
    assert!(!is_introduced());
}

#[tokio::test]
async fn a_refused_copy_of_a_member_is_not_introduced() {
    let authority = Authority::new();
    let member = authority.member().await;
    let mut copy = Wire::send_hello(&member, &authority.keys("member/a"), member.whoami()).await;
    assert_eq!(copy.next().await, Message::Refuse(crate::errors::Refusal::Twin));
    assert!(member.inner.shared.access.introduced().is_empty());
}

#[tokio::test]
async fn a_connected_client_keeps_its_id_from_other_names() {
    let (authority, id) = (Authority::new(), MemberId::client(5));
    let member = authority.member().await;
    let mut events = member.events();
    let mut first = Wire::greet(&member, &authority.keys("client/x/write"), id).await;
    for other in ["client/y/read", "client/y/write"] {
        let mut other = Wire::send_hello(&member, &authority.keys(other), id).await;
        assert_eq!(other.next().await, Message::Refuse(crate::errors::Refusal::Certificate));
    }
    first.send(&Message::Ping).await;
    while first.next().await != Message::Pong {}
    let what = loop {
        if let Event::PeerFault { what, .. } = events.next().await.unwrap() {
            break what;
        }
    };
    assert_eq!(what, "uses the id of another client");

    // A client with the same name may reconnect while its old connection is up, even with a lowered
    // permission.
    Wire::greet(&member, &authority.keys("client/x/read"), id).await;
}

#[tokio::test]
async fn an_id_is_free_after_its_connection_and_no_reader_keeps_it_from_a_writer() {
    let (authority, id) = (Authority::new(), MemberId::client(5));
    let member = authority.member().await;
    let mut first = Wire::greet(&member, &authority.keys("client/x"), id).await;
    first.secured.stream.shutdown().await.unwrap();
    first.until_closed().await;

    let keys = authority.keys("client/y/read");
    let mut reader = Wire::greet(&member, &keys, id).await;
    let _writer = Wire::greet(&member, &authority.keys("client/z/write"), id).await;
    reader.until_closed().await;
    let mut again = Wire::send_hello(&member, &keys, id).await;
    assert_eq!(again.next().await, Message::Refuse(crate::errors::Refusal::Certificate));
}

#[tokio::test]
async fn a_gateway_enforces_the_certificate_of_its_client() {
    let authority = Authority::new();
    let gateway = authority.member().await;
    let (keys, listen) = (Some(authority.keys("member/b")), Some("127.0.0.1:0".into()));
    let (name, join) = ("b".into(), vec![gateway.address().unwrap().to_string()]);
    let options = Options { name, data: Data::Memory, keys, listen, join, ..Options::default() };
    let far = Node::open(options).await.unwrap();
    let (writer, reader) = (authority.keys("client/x/write"), authority.keys("client/y/read"));
    let open = |id| {
        let mut hello = Wire::hello(&reader, id);
        hello.who.birth = Credential::new(&writer.subject().to_string(), Right::Write).0;
        Message::Tunnel { channel: 2, item: Tunneled::Open { to: far.whoami(), hello } }
    };

    // The reader has the id of a writer, and claims that writer's credential.
    let id = MemberId::client(5);
    let _victim = Wire::greet(&far, &writer, id).await;
    let mut wire = Wire::greet(&gateway, &reader, id).await;
    wire.send(&open(id)).await;
    let refusal = Message::Refuse(crate::errors::Refusal::Certificate);
    assert_eq!(wire.next_in_tunnel().await, refusal);

    let id = MemberId::client(6);
    let mut wire = Wire::greet(&gateway, &reader, id).await;
    wire.send(&open(id)).await;
    assert!(matches!(wire.next_in_tunnel().await, Message::Welcome(_)));
    let (group, session, first) = (GroupId(1), SessionId(1), Seq(1));
    let commands = vec![(first, vec![0].into())];
    wire.send(&Message::Propose { group, session, first, commands }.through(2)).await;
    let outcomes = vec![(first, ItemOutcome::Expired)];
    let rejection = Message::Proposed { group, session, outcomes };
    loop {
        let message = wire.next_in_tunnel().await;
        assert!(!matches!(message, Message::NotLeader { .. }), "the write reached the far member");
        if message == rejection {
            break;
        }
    }
}

#[tokio::test]
async fn no_reader_reaches_the_catch_all_handler_through_a_monitoring_route() {
    let authority = Authority::new();
    let member = authority.member().await;
    member.handle_rest(|_| async { Ok("rest") }).unwrap();
    let reader = client(&member, authority.keys("client/x/read")).await;
    for route in ["monitoring/info", "monitoring/memory", "monitoring/trace"] {
        assert!(member.unhandle(Some(route)));
        let error = reader.request_to(member.whoami(), Request::new(route)).await.unwrap_err();
        assert_eq!(error, Error::Request(crate::errors::RequestFailure::NoRoute), "{route}");
    }
    let other = member.request_to(member.whoami(), Request::new("monitoring/other")).await;
    assert_eq!(other.unwrap().body, "rest");
}

#[test]
fn a_list_that_came_before_the_start_counts_at_once() {
    let authority = Authority::new();
    let (keys, revoked) = (authority.follower(100).keys, std::cell::Cell::new(0));
    authority.write(REVOKED_FILE, &authority.list(&[7]));
    drop(follow(keys, |keys| revoked.set(keys.revoked().len())));
    assert_eq!(revoked.get(), 1);
}
