//! Reserves ports, so that no other test in any process uses them.
//!
//! A killed member needs its port again when it restarts, so a port must stay reserved while no
//! process listens on it. Ports are taken from below the system's ephemeral range.

use std::env;
use std::fs::{self, File};
use std::net::TcpListener;
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

/// Consecutive ports of 127.0.0.1, reserved until this is dropped.
#[derive(Debug)]
pub struct Ports {
    first: u16,
    locks: Vec<File>,
}

impl Ports {
    /// Reserves `count` ports.
    ///
    /// # Panics
    /// When there are not enough free ports.
    #[must_use]
    pub fn reserve(count: u16) -> Self {
        // Each search continues after the previous one. A port that was released a moment ago may
        // still be dialled by a node of the test that used it.
        static TRIED: AtomicU32 = AtomicU32::new(0);
        let span = u32::from(LAST - FIRST - count);
        let begin = process::id() % span * 101;
        let next = || (begin + TRIED.fetch_add(count.into(), Ordering::Relaxed)) % span;
        (0..span)
            .map(|_| u16::try_from(next()).expect("less than `span`"))
            .find_map(|offset| Self::try_reserve(FIRST + offset, count))
            .expect("thousands of ports are not all in use")
    }

    /// The first port.
    #[must_use]
    pub fn first(&self) -> u16 {
        self.first
    }

    /// The address of the `k`th port, counted from 0.
    #[must_use]
    pub fn address(&self, k: usize) -> String {
        assert!(k < self.locks.len(), "port {k} was not reserved");
        let k = u16::try_from(k).expect("ports are 16 bits");
        format!("127.0.0.1:{}", self.first + k)
    }

    fn try_reserve(first: u16, count: u16) -> Option<Self> {
        let dir = env::temp_dir().join("ring-test-ports");
        fs::create_dir_all(&dir).expect("the temporary directory can be written");
        let mut locks = Vec::new();
        for port in first..first + count {
            let lock = File::create(dir.join(port.to_string())).ok()?;
            lock.try_lock().ok()?;
            TcpListener::bind(("127.0.0.1", port)).ok()?;
            locks.push(lock);
        }
        Some(Self { first, locks })
    }
}

/// The members in `tests/formats` have stored lower ports, and dial them after each start.
const FIRST: u16 = 25_000;
const LAST: u16 = 32_000;
