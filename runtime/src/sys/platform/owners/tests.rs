use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;

use super::*;

/// A connection that the listener has not accepted yet.
struct Pair {
    listener: TcpListener,
    stream: TcpStream,
    client: SocketAddr,
    server: SocketAddr,
}

impl Pair {
    fn new(listen: &str, dial: &str) -> io::Result<Self> {
        let listener = TcpListener::bind((listen, 0))?;
        let stream = TcpStream::connect((dial, listener.local_addr()?.port()))?;
        let (client, server) = (stream.local_addr()?, stream.peer_addr()?);
        Ok(Self { listener, stream, client, server })
    }
}

/// A table as a kernel without `tcp_diag` has it.
struct Empty;

impl SocketTable for Empty {
    fn connection(&self, _: SocketAddr, _: SocketAddr) -> io::Result<Option<u32>> {
        Ok(None)
    }

    fn listener(&self, _: SocketAddr) -> io::Result<Option<u32>> {
        Ok(None)
    }
}

fn me() -> Owner {
    Owner::User(rustix::process::geteuid().as_raw())
}

/// The owner by both sources, which must agree.
fn owner(local: SocketAddr, peer: SocketAddr, dialled: bool) -> Owner {
    let owner = peer_owner(local, peer, dialled).unwrap();
    assert_eq!(owner_of_peer(&ProcNet, local, peer, dialled).unwrap(), owner);
    owner
}

#[test]
fn both_ends_are_found_in_each_address_family() {
    let mut routes = vec![("127.0.0.1", "127.0.0.1"), ("127.0.1.1", "127.0.1.1")];
    if TcpListener::bind("[::1]:0").is_ok() {
        let mapped = "::ffff:127.0.0.1";
        routes.extend([("::1", "::1"), ("127.0.0.1", mapped), (mapped, "127.0.0.1")]);
    }
    for (listen, dial) in routes {
        let Pair { listener, stream: _stream, client, server } = Pair::new(listen, dial).unwrap();
        assert_eq!(listener_owner(listener.local_addr().unwrap()).unwrap(), me(), "{listen}");
        assert_eq!(owner(client, server, true), me(), "{listen} {dial}");

        let (accepted, from) = listener.accept().unwrap();
        drop(listener);
        assert_eq!(owner(accepted.local_addr().unwrap(), from, false), me(), "{listen} {dial}");
        assert_eq!(owner(client, server, true), me(), "{listen} {dial}");
    }
}

/// The kernel reports the user 0 for a closed socket.
#[test]
fn a_closed_socket_does_not_belong_to_root() {
    let Pair { listener, stream, client, server } = Pair::new("127.0.0.1", "127.0.0.1").unwrap();
    let _accepted = listener.accept().unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(owner(server, client, false), me());
    drop(stream);
    assert_eq!(owner(server, client, false), Owner::Nobody);
}

#[test]
fn a_listener_is_no_peer_of_an_accepted_connection() {
    let Pair { listener, stream: _stream, client, server } =
        Pair::new("127.0.0.1", "127.0.0.1").unwrap();
    assert_eq!(owner(client, server, false), Owner::Nobody);
    drop(listener);
}

/// A reset removes both ends from the table.
#[test]
fn a_reset_connection_has_no_user() {
    let Pair { listener, stream, client, server } = Pair::new("127.0.0.1", "127.0.0.1").unwrap();
    let (accepted, _) = listener.accept().unwrap();
    socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
    drop(stream);
    assert!(accepted.peek(&mut [0]).is_err());
    assert_eq!(owner(server, client, false), Owner::Nobody);
}

#[test]
fn a_table_without_the_own_end_proves_nothing() {
    let Pair { listener: _listener, stream: _stream, client, server } =
        Pair::new("127.0.0.1", "127.0.0.1").unwrap();
    assert_eq!(owner_of_peer(&Empty, client, server, true).unwrap(), Owner::Unknown);
}

#[test]
fn only_a_complete_map_leaves_no_user_unmapped() {
    for map in ["         0          0 4294967295\n", "0 1 1\n1 0 1\n2 2 4294967293\n"] {
        assert!(maps_all_users(map), "{map}");
    }
    for map in ["", "65534 1000 1\n", "0 1000 1\n1 100000 65536\n", "0 0 4294967294\n"] {
        assert!(!maps_all_users(map), "{map}");
    }
}
