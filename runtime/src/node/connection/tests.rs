use std::net::SocketAddr;

use bytes::Bytes;
use ring_core::event::Event;
use ring_core::ids::{Boot, GroupId, MemberId, Revision, Seq, SessionId};
use ring_core::shard::command::Answer;
use ring_core::wire::Encoder;
use ring_core::wire::message::{Hello, Identity, VERSION_MAX, VERSION_MIN, Welcome};
use ring_core::wire::request::{Part, StreamOf};
use ring_core::wire::tunnel::Tunneled;
use tokio::io::{AsyncWriteExt, DuplexStream};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::*;
use crate::options::Options;

/// A listening `Net` without core. Tests read the inbox themselves.
struct World {
    shared: Arc<Shared>,
    net: Arc<Net>,
    gone: mpsc::Receiver<()>,
    address: SocketAddr,
    listening: tokio::task::JoinHandle<()>,
}

impl World {
    async fn new(options: Options) -> Self {
        let shared = Arc::new(Shared::detached(options));
        let (net, gone) =
            Net::new(Arc::clone(&shared), Handle::current(), Some(Poller::for_test()), 3);
        let socket = small_socket();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1024).unwrap();
        let address = listener.local_addr().unwrap();
        let listening = tokio::spawn(Arc::clone(&net).listen(Entrance::Tcp(vec![listener])));
        Self { shared, net, gone, address, listening }
    }

    async fn connect(&self) -> TcpStream {
        small_socket().connect(self.address).await.unwrap()
    }

    /// Like `all_items`, but without the reports of progress.
    async fn items(&self) -> Vec<Item> {
        loop {
            let mut items = self.all_items().await;
            items.retain(|item| !matches!(item, Item::Input(Input::Progress { .. })));
            if !items.is_empty() {
                return items;
            }
        }
    }

    /// Waits until the inbox has at least one item, and takes all items.
    async fn all_items(&self) -> Vec<Item> {
        let shared = Arc::clone(&self.shared);
        let take = move || {
            let mut items = Vec::new();
            let until = std::time::Instant::now() + Duration::from_secs(10);
            shared.inbox.take(&mut items, Some(until));
            items
        };
        let items = tokio::task::spawn_blocking(take).await.unwrap();
        assert!(!items.is_empty(), "nothing came");
        items
    }

    /// Waits for the next item.
    async fn item(&self) -> Item {
        let mut items = self.items().await;
        assert_eq!(items.len(), 1);
        items.remove(0)
    }

    async fn accepted(&self) -> Arc<Link> {
        let Item::Connected { link, dial: None } = self.item().await else { panic!("accepted") };
        link
    }

    async fn until_disconnected(&self, conn: ConnId) {
        let ends = |item: &Item| matches!(item, Item::Disconnected { conn: gone } if *gone == conn);
        while !self.items().await.iter().any(ends) {}
    }
}

/// A socket with fixed buffers, which the connections of a listener inherit. A kernel may otherwise
/// grow them to tens of MiB, and hold what a test expects not to fit.
fn small_socket() -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(128 << 10).unwrap();
    socket.set_send_buffer_size(128 << 10).unwrap();
    socket
}

fn identity(member: MemberId) -> Identity {
    Identity {
        cluster_name: "ring".into(),
        cluster: None,
        member,
        name: "one".into(),
        boot: Boot(1),
        earlier: Vec::new(),
        birth: 7,
        agreement: 9,
        ring: ring_core::ring::parameters(),
    }
}

fn hello(member: MemberId) -> Message {
    let peer = identity(member);
    Message::Hello(Box::new(Hello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        who: peer,
    }))
}

fn welcome() -> Message {
    let peer = identity(MemberId(1));
    Message::Welcome(Box::new(Welcome { version: VERSION_MAX, who: peer, genesis: None }))
}

fn bulk(bytes: usize) -> Message {
    Message::Propose {
        group: GroupId(1),
        session: SessionId(1),
        first: Seq(1),
        commands: vec![(Seq(1), Bytes::from(vec![7; bytes]))],
    }
}

fn response(call: u64, bytes: usize) -> Message {
    let value = (Bytes::from(vec![7; bytes]), Revision(1));
    Message::Answer { call, result: Ok(Answer::Value(Some(value))) }
}

fn frames(messages: &[Message]) -> Vec<u8> {
    let (mut encoder, mut bytes) = (Encoder::new(), Vec::new());
    for message in messages {
        encoder.push(message).unwrap();
    }
    while encoder.frame(&mut bytes) {}
    bytes
}

#[tokio::test]
async fn two_nets_shake_hands_and_exchange_large_messages() {
    let (a, b) = (World::new(Options::default()).await, World::new(Options::default()).await);
    a.net.dial(Dial(5), b.address.to_string());
    let Item::Connected { link: to_b, dial: Some(Dial(5)) } = a.item().await else {
        panic!("dialled")
    };
    let to_a = b.accepted().await;
    to_b.send(hello(MemberId(1))).unwrap();
    let Item::Messages { messages, .. } = b.item().await else { panic!("hello") };
    assert_eq!(messages, [hello(MemberId(1))]);

    to_a.send(welcome()).unwrap();
    let Item::Messages { messages, .. } = a.item().await else { panic!("welcome") };
    assert_eq!(messages, [welcome()]);
    to_b.send(bulk(5 << 20)).unwrap();
    let Item::Messages { conn, messages } = b.item().await else { panic!("bulk") };
    assert_eq!((conn, messages), (to_a.conn(), vec![bulk(5 << 20)]));

    // Messages queued before a close still arrive, and then both sides end.
    to_a.send(bulk(3 << 20)).unwrap();
    to_a.close();
    to_a.send(Message::Ping).unwrap();
    let (mut got, mut ended) = (Vec::new(), false);
    while !ended {
        for item in a.items().await {
            if let Item::Messages { messages, .. } = item {
                got.extend(messages);
            } else if let Item::Disconnected { conn } = item {
                ended = conn == to_b.conn();
            }
        }
    }
    assert_eq!(got, [bulk(3 << 20)]);
    b.until_disconnected(to_a.conn()).await;
}

#[tokio::test]
async fn an_idle_connection_frees_its_send_buffers_and_then_sends_large_messages_again() {
    let (a, b) = (World::new(Options::default()).await, World::new(Options::default()).await);
    a.net.dial(Dial(5), b.address.to_string());
    let Item::Connected { link: to_b, .. } = a.item().await else { panic!("dialled") };
    let to_a = b.accepted().await;
    to_b.send(hello(MemberId(1))).unwrap();
    b.item().await;
    to_a.send(welcome()).unwrap();
    a.item().await;

    for call in 0..2 {
        to_a.send(response(call, 1 << 20)).unwrap();
        let Item::Messages { messages, .. } = a.item().await else { panic!("response") };
        assert_eq!(messages, [response(call, 1 << 20)]);
        let freed = async {
            while to_a.is_large() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(60), freed).await.expect("the buffers are freed");
    }
}

#[tokio::test]
async fn an_idle_connection_frees_its_receive_buffer_and_keeps_an_incomplete_frame() {
    let (mut from, _to) = tokio::io::duplex(64);
    let mut buffer = Vec::with_capacity(128 << 10);
    buffer.extend_from_slice(b"part");
    let mut surplus = Surplus::default();

    // Timers fire in order, so the connection's own has fired by the end of this one.
    let idle = timeout(Duration::from_secs(2), fill(&mut from, &mut buffer, &mut surplus)).await;

    assert!(idle.is_err() && buffer.capacity() <= IDLE_BYTES, "{}", buffer.capacity());
    assert_eq!(buffer, b"part");
}

#[tokio::test]
async fn a_dial_that_fails_is_answered() {
    let world = World::new(Options::default()).await;
    let free = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = free.local_addr().unwrap();
    drop(free);
    world.net.dial(Dial(3), address.to_string());
    let Item::Input(Input::ConnectFailed { dial: Dial(3) }) = world.item().await else {
        panic!("failed")
    };
    world.net.dial(Dial(4), "no address".into());
    let Item::Input(Input::ConnectFailed { dial: Dial(4) }) = world.item().await else {
        panic!("failed")
    };
}

#[tokio::test]
async fn garbage_is_counted_and_its_connection_closed() {
    let world = World::new(Options::default()).await;
    let mut events = world.shared.events.subscribe().unwrap();
    let mut peer = world.connect().await;
    let link = world.accepted().await;
    peer.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
    world.until_disconnected(link.conn()).await;
    assert_eq!(peer.read(&mut [0; 16]).await.unwrap_or(0), 0, "closed");
    assert_eq!(world.shared.counters.garbage.load(Ordering::Relaxed), 1);
    assert!(matches!(
        events.recv().await,
        Ok(Event::PeerFault { member: None, address: Some(_), .. })
    ));
}

/// Complete messages are delivered even if malformed data follows them.
#[tokio::test]
async fn messages_before_garbage_arrive() {
    let world = World::new(Options::default()).await;
    let mut peer = world.connect().await;
    let link = world.accepted().await;
    let mut bytes = frames(&[hello(MemberId(2))]);
    bytes.extend([0xff; 64]);
    peer.write_all(&bytes).await.unwrap();
    let items = world.items().await;
    let Item::Messages { messages, .. } = &items[0] else { panic!("hello") };
    assert_eq!(*messages, [hello(MemberId(2))]);
    if items.len() == 1 {
        world.until_disconnected(link.conn()).await;
    }
}

/// An unauthenticated peer that announces a long frame causes no allocation for that frame.
#[tokio::test]
async fn a_stranger_may_not_send_long_frames() {
    let world = World::new(Options::default()).await;
    let mut peer = world.connect().await;
    let link = world.accepted().await;
    peer.write_all(&frames(&[bulk(32 << 10)])).await.unwrap();
    world.until_disconnected(link.conn()).await;
    assert_eq!(world.shared.counters.garbage.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn strangers_are_limited_and_release_their_permits() {
    let mut options = Options::default();
    options.limits.strangers = 2;
    let world = World::new(options).await;
    let mut held = Vec::new();
    for _ in 0..2 {
        let peer = world.connect().await;
        held.push((peer, world.accepted().await));
    }
    let mut third = world.connect().await;
    assert_eq!(third.read(&mut [0; 16]).await.unwrap_or(0), 0, "turned away");
    assert_eq!(world.shared.counters.turned_away.load(Ordering::Relaxed), 1);

    held[0].1.send(welcome()).unwrap();
    let _fourth = world.connect().await;
    world.accepted().await;
}

/// The queue of a peer that does not read is bounded in bytes; when the limit is exceeded, the
/// connection is closed.
#[tokio::test]
async fn a_peer_that_never_reads_is_cut_off() {
    let world = World::new(Options::default()).await;
    let mut peer = world.connect().await;
    let link = world.accepted().await;
    peer.write_all(&frames(&[hello(MemberId::client(1))])).await.unwrap();
    world.item().await;
    link.send(welcome()).unwrap();
    let mut sent = 0;
    let overflow = loop {
        tokio::task::yield_now().await;
        match link.send(response(0, 256 << 10)) {
            Ok(()) => sent += 256 << 10,
            Err(overflow) => break overflow,
        }
        assert!(sent < 128 << 20, "the queue must overflow");
    };
    assert_eq!(overflow.most, 64 << 20);
    world.until_disconnected(link.conn()).await;
    link.send(Message::Ping).unwrap(); // silently dropped
}

/// When core is slow, its peers' data stays in their sockets.
#[tokio::test]
async fn readers_wait_while_the_inbox_is_full() {
    let world = World::new(Options::default()).await;
    let mut peer = world.connect().await;
    let link = world.accepted().await;
    link.send(welcome()).unwrap();
    let mut writer = tokio::spawn(async move {
        let mut encoder = Encoder::new();
        for _ in 0..100 {
            let mut frames = Vec::new();
            encoder.push(&bulk(1 << 20)).unwrap();
            while encoder.frame(&mut frames) {}
            peer.write_all(&frames).await.unwrap();
        }
        peer
    });
    let filled = timeout(Duration::from_secs(60), async {
        while !world.shared.inbox.is_full() {
            tokio::task::yield_now().await;
        }
    });
    filled.await.expect("the inbox fills");
    let written = timeout(Duration::from_millis(500), &mut writer).await;
    assert!(written.is_err(), "100 MiB do not fit");
    let mut got = 0;
    while got < 100 {
        for item in world.items().await {
            let Item::Messages { messages, .. } = item else { panic!("messages") };
            got += messages.len();
        }
    }
    drop(writer.await.unwrap());
}

#[tokio::test]
async fn when_the_node_ends_its_connections_do() {
    let World { shared, net, mut gone, address, listening } = World::new(Options::default()).await;
    let mut peer = TcpStream::connect(address).await.unwrap();
    shared.inbox.close();
    peer.write_all(&frames(&[hello(MemberId(2))])).await.unwrap();
    assert_eq!(peer.read(&mut [0; 16]).await.unwrap_or(0), 0, "closed");
    listening.abort();
    drop(net);
    assert_eq!(gone.recv().await, None, "nothing is left");
}

#[tokio::test]
async fn a_closed_connection_that_is_not_read_is_dropped_after_a_while() {
    let world = World::new(Options::default()).await;
    let peer = world.connect().await;
    let link = world.accepted().await;
    link.send(welcome()).unwrap();
    link.note(&hello(MemberId(2)), None);
    for _ in 0..32 {
        link.send(bulk(1 << 20)).unwrap(); // more than the sockets' buffers hold
    }
    link.close();
    let started = std::time::Instant::now();
    world.until_disconnected(link.conn()).await;
    let took = started.elapsed();
    assert!(took < Duration::from_secs(5), "{took:?}");
    drop(peer);
}

/// A link to a member, and the other end of its connection.
fn open_link() -> (Link, DuplexStream) {
    let link = Link::new(ConnId(1), None, 1);
    link.note(&hello(MemberId(2)), None);
    let (near, far) = tokio::io::duplex(128 << 20);
    link.open(near);
    (link, far)
}

/// Sends all queued messages and returns those that arrive.
async fn received(link: &Link, mut far: DuplexStream) -> Vec<Message> {
    while link.send_some().await.unwrap() == Sent::Some {}
    link.end();
    let mut bytes = Vec::new();
    far.read_to_end(&mut bytes).await.unwrap();
    let mut decoder = ring_core::wire::Decoder::dialled();
    decoder.authenticated();
    decoder.feed(&bytes);
    std::iter::from_fn(|| decoder.next().unwrap()).collect()
}

#[tokio::test]
async fn small_messages_of_other_flows_pass_large_ones() {
    let (link, far) = open_link();
    let (group, first, commands) = (GroupId(1), Seq(1), Vec::new());
    let renewal = Message::Propose { group, session: SessionId(2), first, commands };
    let messages = [response(1, 1 << 20), bulk(1 << 20), bulk(1), response(2, 1), renewal];
    link.send(messages[0].clone()).unwrap();
    assert_eq!(link.send_some().await.unwrap(), Sent::Some);
    for message in &messages[1..] {
        link.send(message.clone()).unwrap();
    }
    let place = |message| messages.iter().position(|sent| sent == message).unwrap();
    assert_eq!(received(&link, far).await.iter().map(place).collect::<Vec<_>>(), [3, 4, 0, 1, 2]);
}

#[tokio::test]
async fn an_awaited_message_is_confirmed_after_its_last_byte() {
    let (link, _far) = open_link();
    link.send(response(1, 900 << 10)).unwrap();
    link.await_sent();
    let is_confirmed = async || timeout(Duration::ZERO, link.sent()).await.is_ok();
    for _ in 0..3 {
        assert_eq!(link.send_some().await.unwrap(), Sent::Some);
        link.send(response(2, 1 << 20)).unwrap();
        assert!(!is_confirmed().await);
    }
    assert_eq!(link.send_some().await.unwrap(), Sent::Some);
    assert!(is_confirmed().await, "later messages do not count");
}

/// Large writes that exceed the queue's limit are dropped, which is safe because their sender
/// retransmits them. Closing the connection instead would endanger the sender's leases.
#[test]
fn large_writes_beyond_the_queue_are_dropped_and_the_connection_stays() {
    let (link, _far) = open_link();
    let large = bulk(8 << 20);
    for _ in 0..20 {
        link.send(large.clone()).unwrap();
    }
    link.send(bulk(1)).unwrap();
    let mut queued = Vec::new();
    link.take(&mut queued);
    assert_eq!((queued.len(), queued.last()), (10, Some(&bulk(1))));
}

/// The clients behind a gateway cannot overflow its link to another member.
#[test]
fn a_full_queue_drops_the_responses_of_tunnels_and_closes_their_streams() {
    let (link, _far) = open_link();
    let large = response(1, 8 << 20);
    for channel in 0..100 {
        link.send(large.clone().through(channel)).unwrap();
    }
    let (of, data) = (StreamOf { by_caller: true, number: 1, index: 0 }, vec![7; 64 << 10].into());
    let part = Part::Data { of, offset: 0, data, last: false };
    link.send(Message::Request { at: 0, part }.through(1)).unwrap();
    let small = [response(2, 1).through(2), bulk(8 << 20)];
    small.iter().for_each(|message| link.send(message.clone()).unwrap());
    let mut queued = Vec::new();
    link.take(&mut queued);
    assert_eq!(queued[6], Message::Tunnel { channel: 1, item: Tunneled::Overflow });
    assert!(queued[7..] == small, "small messages and the member's own writes still fit");
}

#[tokio::test]
async fn each_tunnel_keeps_its_own_order_and_its_flush_passes_nothing() {
    let (link, far) = open_link();
    let messages = [
        bulk(1 << 20).through(1),
        bulk(1).through(1),
        Message::Tunnel { channel: 1, item: Tunneled::Flush(1) },
        bulk(1).through(2),
        response(2, 1).through(1),
    ];
    messages.iter().for_each(|message| link.send(message.clone()).unwrap());
    let place = |message| messages.iter().position(|sent| sent == message).unwrap();
    assert_eq!(received(&link, far).await.iter().map(place).collect::<Vec<_>>(), [3, 4, 0, 1, 2]);
}

/// When the queue holds more than one socket write can send, bulk messages keep their order
/// regardless of length. Urgent messages overtake bulk messages that are not yet framed.
#[tokio::test]
async fn bulk_messages_keep_their_order_and_urgent_ones_overtake() {
    let (link, far) = open_link();
    let lengths = [10, 700, 20_000, 65_000, 65_536, 3_000, 400_000];
    let numbered = |number: usize| {
        let Message::Propose { group, session, commands, .. } =
            bulk(lengths[number % lengths.len()])
        else {
            panic!("bulk")
        };
        let first = Seq(number.try_into().unwrap());
        Message::Propose { group, session, first, commands }
    };
    let mut sent = 0..70;
    for number in sent.by_ref().take(50) {
        link.send(numbered(number)).unwrap();
    }
    assert_eq!(link.send_some().await.unwrap(), Sent::Some);
    link.send(Message::Ping).unwrap();
    for number in sent {
        link.send(numbered(number)).unwrap();
    }
    let mut got = received(&link, far).await;
    let overtakes = got.iter().position(|message| *message == Message::Ping);
    assert!(overtakes.is_some_and(|place| (1..20).contains(&place)), "{overtakes:?}");
    got.retain(|message| *message != Message::Ping);
    assert_eq!(got.len(), 70);
    for (number, message) in got.into_iter().enumerate() {
        assert!(message == numbered(number), "the {number}th");
    }
}

/// A connection's reader and core reuse two message vectors. Oversized ones are not kept.
#[test]
fn message_vectors_are_reused() {
    let link = Link::new(ConnId(1), None, 1);
    assert_eq!(link.spare().capacity(), 0, "the first vector is new");
    let of = |capacity| Vec::<Message>::with_capacity(capacity);
    let (one, two) = (of(10), of(20));
    let places = [one.as_ptr(), two.as_ptr()];
    for spare in [one, two, of(30), of(1 << 20)] {
        link.put_back(spare);
    }
    let mut spares = [link.spare(), link.spare()];
    spares.reverse();
    assert_eq!(spares.each_ref().map(|spare| spare.as_ptr()), places);
    assert_eq!(link.spare().capacity(), 0, "only two vectors are kept");
    link.put_back(of(1 << 20));
    assert_eq!(link.spare().capacity(), 0, "an oversized vector is not kept");
}
