//! Reloads a running node's keys from their directory.
//!
//! 1. Changed files take effect once two consecutive polls read the same contents, because a file
//!    may still be half written. Changes found at startup take effect immediately, because the keys
//!    may have been read long before.
//! 2. Three parts are reloaded independently: the revocation list, the certificate with its key,
//!    and the datagram keys. A bad certificate does not block a revocation, and a new `ca.pem` does
//!    not block a renewal.
//! 3. An unusable file changes nothing, and is retried when any file changes. A certificate that is
//!    not valid yet is retried at each poll.
//! 4. Revocations accumulate, so an older list does not reinstate a certificate.

use std::time::{Duration, Instant};

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::files::Files;
use super::keys::{DAY, Keys, KeysError};

/// Passes new keys to `take` and logs problems, for as long as the future is polled. The first read
/// of the directory blocks.
pub(crate) fn follow(keys: Keys, take: impl Fn(&Keys)) -> impl Future<Output = ()> {
    let publish = move |news: Vec<String>, keys: &Keys| {
        if !news.is_empty() {
            take(keys);
        }
        news.iter().for_each(|news| tracing::info!("{news}"));
    };
    let mut follower = Follower::new(keys);
    if let Some(files) = follower.keys.dir().map(Files::read) {
        publish(follower.take_all(&files), &follower.keys);
        follower.seen = Some(files);
    }
    async move {
        loop {
            follower.warnings(Instant::now()).iter().for_each(|text| tracing::warn!("{text}"));
            sleep(if follower.is_changing { SETTLE } else { LOOK }).await;
            if let Some(dir) = follower.keys.dir() {
                let dir = dir.to_path_buf();
                // A hung disk must not block the socket threads.
                let Ok(files) = spawn_blocking(move || Files::read(&dir)).await else { return };
                publish(follower.on_files(files), &follower.keys);
            }
        }
    }
}

/// The keys in use and the last observed state of their directory.
pub(super) struct Follower {
    pub(super) keys: Keys,
    seen: Option<Files>,
    is_changing: bool,
    problems: Vec<KeysError>,
    /// The logged warnings that still apply, and the time at which all of them were last repeated.
    logged: Vec<String>,
    logged_at: Instant,
}

impl Follower {
    pub(super) fn new(keys: Keys) -> Self {
        // Any warning about the certificate was already logged at startup.
        let (logged, logged_at) = (keys.notice().into_iter().collect(), Instant::now());
        Self { keys, seen: None, is_changing: false, problems: Vec::new(), logged, logged_at }
    }

    /// Applies new, valid files and returns a description of each change.
    pub(super) fn on_files(&mut self, files: Files) -> Vec<String> {
        let was_changing = self.is_changing;
        self.is_changing = self.seen.as_ref() != Some(&files);
        let is_early = self.problems.iter().any(|error| error.is_early);
        let is_due = !self.is_changing && (was_changing || is_early);
        let news = if is_due { self.take_all(&files) } else { Vec::new() };
        self.seen = Some(files);
        news
    }

    fn take_all(&mut self, files: &Files) -> Vec<String> {
        let mut news = Vec::new();
        loop {
            let before = news.len();
            self.problems.clear();
            self.problems.extend(self.check_authority(files).err());
            for take in [Self::take_list, Self::take_certificate, Self::take_datagram] {
                match take(self, files) {
                    Ok(taken) => news.extend(taken),
                    Err(problem) => self.problems.push(problem),
                }
            }
            // Repeat after a change: a new certificate chain may contain the previously unknown
            // issuer of a revocation list.
            if news.len() == before {
                return news;
            }
        }
    }

    /// The warnings to log now. Each is logged when it first arises, and then daily.
    pub(super) fn warnings(&mut self, now: Instant) -> Vec<String> {
        if now.duration_since(self.logged_at) >= DAY {
            (self.logged, self.logged_at) = (Vec::new(), now);
        }
        let problems = self.problems.iter().map(|e| format!("{e}; this node keeps its keys"));
        let all: Vec<String> = problems.chain(self.keys.notice()).collect();
        let new = all.iter().filter(|text| !self.logged.contains(text)).cloned().collect();
        self.logged = all;
        new
    }

    fn check_authority(&self, files: &Files) -> Result<(), KeysError> {
        self.keys.check_authority(files.authority.needed()?)
    }

    fn take_list(&mut self, files: &Files) -> Result<Option<String>, KeysError> {
        let listed = self.keys.parse_list(files.revoked.optional()?)?;
        let all = listed.union(self.keys.revoked());
        if all != listed {
            let problem = "it is gone, or older than an earlier list: copy the CA's list again, \
                           or a restart will admit revoked certificates";
            self.problems.push(files.revoked.wrong(problem));
        }
        if all == *self.keys.revoked() {
            return Ok(None);
        }
        let news = format!("took a new revocation list: {} revoked", all.len());
        self.keys = self.keys.with_revoked(all)?;
        Ok(Some(news))
    }

    fn take_certificate(&mut self, files: &Files) -> Result<Option<String>, KeysError> {
        let Files { certificate, key, .. } = files;
        let renewed = self.keys.renewed(certificate.needed()?, key.needed()?);
        let Some(keys) = renewed? else { return Ok(None) };
        self.keys = keys;
        Ok(Some(format!("took the new certificate {}", certificate.path.display())))
    }

    fn take_datagram(&mut self, files: &Files) -> Result<Option<String>, KeysError> {
        // A node that started without datagram keys cannot begin to encrypt datagrams later.
        let Some(known) = self.keys.datagram_file() else { return Ok(None) };
        let file = files.datagram.needed()?;
        if file == known {
            return Ok(None);
        }
        self.keys = self.keys.with_datagram(file)?;
        let path = files.datagram.path.display();
        Ok(self.keys.datagram().map(|ids| format!("took the new keys {ids:?} of {path}")))
    }
}

const LOOK: Duration = Duration::from_millis(500);
/// The delay between a poll that found a change and the next poll.
const SETTLE: Duration = Duration::from_millis(100);
