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
fn an_own_name_is_none_that_means_this_machine_everywhere() {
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

/// No name is looked up here, and nothing is sent: the addresses are for documents (RFC 5737).
#[tokio::test]
async fn others_are_elsewhere_if_one_of_them_is() {
    let (here, there) = ("127.0.0.1:1", "192.0.2.1:1");
    assert_eq!(Others::of(&options(here, &[])).await, Others::Unknown, "they come later");
    assert_eq!(Others::of(&options(here, &[here, "unix:/a", "[::1]:1"])).await, Others::Here);
    let found = Others::of(&options(here, &[here, there])).await;
    assert_eq!(found, Others::At(there.parse().unwrap()));
    let joins = Options { join: vec![there.into()], ..options(here, &[]) };
    assert_eq!(Others::of(&joins).await, Others::At(there.parse().unwrap()));
}

/// An address that is written as a number is taken at its word, wherever the others are.
#[tokio::test]
async fn numbers_are_taken_at_their_word() {
    let found = options("127.0.1.1:4701", &["192.0.2.1:1"]).listening().await.unwrap().unwrap();
    assert_eq!(found.to_string(), "listens at 127.0.1.1:4701");
    assert_eq!(found.passed_over, None);
    assert_eq!(options("unix:/a", &[]).listening().await.unwrap(), None);
    let open = options("0.0.0.0:0", &[]).listening().await.unwrap_err();
    assert!(matches!(open, OpenError::NotLoopback { .. }), "{open}");
}

/// `localhost` has an address of each version of IP, and clients take either.
#[tokio::test]
async fn a_member_listens_at_each_address_of_a_name() {
    let listeners = listen_at_name("localhost:0").await.unwrap();
    let port = listeners[0].local_addr().unwrap().port();
    let mut entrance = Entrance::Tcp(listeners);
    for found in look_up("localhost:0").await.unwrap() {
        let at = SocketAddr::new(found.ip(), port);
        // A machine may name addresses of a version of IP that it does not have.
        if std::net::UdpSocket::bind((found.ip(), 0)).is_err() {
            continue;
        }
        let connecting = tokio::net::TcpStream::connect(at);
        let (accepted, connected) = tokio::join!(entrance.accept(), connecting);
        assert_eq!(accepted.unwrap().1, connected.unwrap().local_addr().unwrap().to_string());
    }
}
