use super::*;
use crate::options::Data;

fn options(listen: &str, others: &[&str]) -> Options {
    let member = |address: &&str| (address.to_string(), address.to_string());
    Options {
        data: Data::Memory,
        listen: Some(listen.into()),
        members: others.iter().map(member).collect(),
        ..Options::default()
    }
}

#[test]
fn localhost_and_numeric_addresses_are_not_own_names() {
    for own in ["node-a:1", "node-a.example.:1", "web.1:1"] {
        assert!(is_own_name(own), "{own}");
    }
    for other in [
        "localhost:1",
        "LocalHost.:1",
        "a.localhost:1",
        "127.0.1.1:1",
        "127.1:1",
        "[::1]:1",
        "::1:1",
    ] {
        assert!(!is_own_name(other), "{other}");
    }
}

/// No name is resolved here, and nothing is sent: these are documentation addresses (RFC 5737).
#[tokio::test]
async fn others_are_elsewhere_if_one_of_them_is() {
    let (here, there) = ("127.0.0.1:1", "192.0.2.1:1");
    assert_eq!(
        Others::of(&options(here, &[])).await,
        Others::Unknown,
        "other members may join later"
    );
    assert_eq!(Others::of(&options(here, &[here, "unix:/a", "[::1]:1"])).await, Others::Here);
    let found = Others::of(&options(here, &[here, there])).await;
    assert_eq!(found, Others::At(there.parse().unwrap()));
    let joins = Options { join: vec![there.into()], ..options(here, &[]) };
    assert_eq!(Others::of(&joins).await, Others::At(there.parse().unwrap()));
}

/// A numeric address is used as given, wherever the other members are.
#[tokio::test]
async fn numeric_addresses_are_used_as_given() {
    let found = options("127.0.1.1:4701", &["192.0.2.1:1"]).listening().await.unwrap().unwrap();
    assert_eq!(found.to_string(), "listens at 127.0.1.1:4701");
    assert_eq!(found.passed_over, None);
    assert_eq!(options("unix:/a", &[]).listening().await.unwrap(), None);
    let open = options("0.0.0.0:0", &[]).listening().await.unwrap_err();
    assert!(matches!(open, OpenError::NotLoopback { .. }), "{open}");
}

/// `localhost` has an IPv4 and an IPv6 address, and clients may use either.
#[tokio::test]
async fn a_member_listens_at_each_address_of_a_name() {
    let listeners = listen_at_name("localhost:0").await.unwrap();
    let port = listeners[0].local_addr().unwrap().port();
    let (mut entrance, poller) = (Entrance::Tcp(listeners), crate::net::poller::Poller::for_test());
    for found in look_up("localhost:0").await.unwrap() {
        let at = SocketAddr::new(found.ip(), port);
        // A name may resolve to an IP version that the machine does not support.
        if std::net::UdpSocket::bind((found.ip(), 0)).is_err() {
            continue;
        }
        let connecting = tokio::net::TcpStream::connect(at);
        let (accepted, connected) = tokio::join!(entrance.accept(Some(&poller)), connecting);
        assert_eq!(accepted.unwrap().1, connected.unwrap().local_addr().unwrap().to_string());
    }
}

#[tokio::test]
async fn a_name_is_refused_if_another_process_has_one_of_its_addresses() {
    let other = TcpListener::bind("127.0.0.2:0").await.unwrap();
    let taken = other.local_addr().unwrap();
    let free = SocketAddr::from(([127, 0, 0, 3], taken.port()));
    for found in [[free, taken], [taken, free]] {
        let error = bind_all(&format!("name:{}", taken.port()), &found).await.unwrap_err();
        let OpenError::Listen { source, .. } = &error else { panic!("{error}") };
        assert_eq!(source.kind(), io::ErrorKind::AddrInUse);
    }
}
