//! Unix signals as futures.
//!
//! This replaces `tokio::signal`. The packages build the command and the C library together, so the
//! library would get that feature of tokio, and with it a socket pair that is never closed.
//!
//! # Limits
//! All listeners must run on one tokio runtime.

use std::io;
use std::os::unix::net;
use std::sync::{Arc, Mutex, PoisonError};

use rustix::process::Signal;
use tokio::net::UnixStream;
use tokio::sync::watch;

use crate::exit::Stop;

/// Catches a signal for the rest of the process's life, and returns a listener for it.
pub(crate) fn listen(signal: Signal) -> Result<Listener, Stop> {
    static SOURCES: Mutex<Vec<Arc<Source>>> = Mutex::new(Vec::new());
    let mut sources = SOURCES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(source) = sources.iter().find(|source| source.signal == signal) {
        return Ok(Listener::new(source));
    }
    let source = Source::new(signal).map_err(|e| Stop::io("cannot listen for signals", &e))?;
    Ok(Listener::new(sources.push_mut(Arc::new(source))))
}

/// Resolves at SIGINT. A signal between two calls resolves the second one.
pub(crate) async fn ctrl_c() {
    match listen(Signal::INT) {
        Ok(mut interrupt) => interrupt.recv().await,
        // The signal has kept its default action, which ends the process.
        Err(_) => std::future::pending().await,
    }
}

/// Receives one kind of signal. Each signal reaches all listeners.
#[derive(Debug)]
pub(crate) struct Listener {
    source: Arc<Source>,
    arrivals: watch::Receiver<()>,
}

impl Listener {
    fn new(source: &Arc<Source>) -> Self {
        Self { source: Arc::clone(source), arrivals: source.arrivals.subscribe() }
    }

    /// Resolves once a signal has arrived since the last call. Several may count as one. It is
    /// cancel safe.
    ///
    /// The listener reads the socket itself. With a task in between, a timer could fire before a
    /// signal that had already arrived.
    pub(crate) async fn recv(&mut self) {
        loop {
            tokio::select! {
                biased;
                _ = self.arrivals.changed() => return,
                Ok(()) = self.source.socket.readable() => self.source.broadcast(),
            }
        }
    }
}

/// The socket to which a signal's handler writes one byte each time.
#[derive(Debug)]
struct Source {
    signal: Signal,
    socket: UnixStream,
    arrivals: watch::Sender<()>,
}

impl Source {
    fn new(signal: Signal) -> io::Result<Self> {
        let (reader, writer) = net::UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        let socket = UnixStream::from_std(reader)?;
        signal_hook::low_level::pipe::register(signal.as_raw(), writer)?;
        Ok(Self { signal, socket, arrivals: watch::Sender::new(()) })
    }

    /// Notifies all listeners, unless another one has already emptied the socket.
    fn broadcast(&self) {
        if self.socket.try_read(&mut [0; 1024]).is_ok() {
            self.arrivals.send_replace(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use signal_hook::low_level::raise;

    use super::*;

    #[tokio::test]
    async fn a_signal_reaches_each_listener_once_and_waits_for_the_next_one() {
        let new = || listen(Signal::WINCH).expect("the signal can be caught");
        let (mut first, mut second) = (new(), new());
        raise(Signal::WINCH.as_raw()).expect("the signal is valid");
        first.recv().await;
        second.recv().await;
        assert!(pin!(first.recv()).poll(&mut Context::from_waker(Waker::noop())).is_pending());

        drop((first, second));
        raise(Signal::WINCH.as_raw()).expect("the signal is valid");
        new().recv().await;
    }
}
