//! A TCP relay on loopback that delays every byte, as a long link with unlimited bandwidth would.
//!
//! It uses threads, because tokio's timers have a resolution of one millisecond.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// Accepts connections until it is dropped. Each connection lasts until one of its ends closes.
#[derive(Debug)]
pub(crate) struct Relay {
    address: SocketAddr,
    is_closed: Arc<AtomicBool>,
    connections: Arc<AtomicUsize>,
}

impl Relay {
    /// Forwards connections to `target`, and adds half of `round_trip` in each direction.
    pub(crate) fn start(target: &str, round_trip: Duration) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let relay = Self { address, is_closed: Arc::default(), connections: Arc::default() };
        let (target, is_closed) = (target.to_owned(), Arc::clone(&relay.is_closed));
        let connections = Arc::clone(&relay.connections);
        thread::spawn(move || {
            let accepted = listener.incoming().take_while(|_| !is_closed.load(Ordering::SeqCst));
            for near in accepted.flatten() {
                connections.fetch_add(1, Ordering::SeqCst);
                // If the target is not up yet, the connection closes, and its dialler retries.
                drop(TcpStream::connect(&target).and_then(|far| {
                    forward(near.try_clone()?, far.try_clone()?, round_trip / 2)?;
                    forward(far, near, round_trip / 2)
                }));
            }
        });
        Ok(relay)
    }

    pub(crate) fn address(&self) -> String {
        self.address.to_string()
    }

    /// The number of connections accepted so far.
    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::SeqCst);
        drop(TcpStream::connect(self.address)); // Wakes the accepting thread.
    }
}

/// Copies one direction. Reads continue while earlier bytes wait, so the delays do not add up.
fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, in_flight) = mpsc::sync_channel(CHUNKS_MAX);
    thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..count].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in in_flight {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&chunk).is_err() {
                break;
            }
        }
        drop(to.shutdown(Shutdown::Write));
    });
    Ok(())
}

const CHUNK_BYTES: usize = 64 << 10;
const CHUNKS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_arrive_whole_and_no_earlier_than_the_delay() -> io::Result<()> {
        let server = TcpListener::bind("127.0.0.1:0")?;
        let round_trip = Duration::from_millis(40);
        let relay = Relay::start(&server.local_addr()?.to_string(), round_trip)?;
        let request: Vec<u8> = (0..=250).cycle().take(3 * CHUNK_BYTES).collect();

        let began = Instant::now();
        let mut client = TcpStream::connect(relay.address())?;
        client.write_all(&request)?;
        client.shutdown(Shutdown::Write)?;
        let (mut accepted, _) = server.accept()?;
        let mut received = Vec::new();
        accepted.read_to_end(&mut received)?;
        assert!(received == request && began.elapsed() >= round_trip / 2);

        accepted.write_all(b"done")?;
        drop(accepted);
        assert_eq!(io::read_to_string(client)?, "done");
        assert!(began.elapsed() >= round_trip);
        assert_eq!(relay.connections(), 1);
        Ok(())
    }
}
