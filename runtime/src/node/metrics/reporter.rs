//! The client's end of the [collector's](super::collector) socket. It never blocks.

use std::io::{self, ErrorKind, IoSlice};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::data_dir::METRICS_SOCKET;
use crate::net::unix;
use crate::options::process_name;
use crate::state::ledger::Inheritance;
use crate::state::tally::Tally;
use crate::sys::fork::Exclusive;
use crate::sys::platform::{receive_with_file, send_with_file};

/// Offers a client's tally to each member that runs in its directory.
pub(in crate::node) struct Reporter {
    tally: Arc<Tally>,
    path: PathBuf,
    link: Option<Link>,
    /// The sum of the last member's ledger, and the tally of that member's host.
    sum: Option<Arc<Tally>>,
    host: Option<Tally>,
    /// Since when the client uses a member that does not collect its tally.
    ignored_since: Option<Instant>,
}

struct Link {
    _exclusive: Exclusive,
    socket: socket2::Socket,
    /// Whether the member has responded.
    is_accepted: bool,
}

impl Reporter {
    pub(in crate::node) fn new(tally: Arc<Tally>, dir: &Path) -> Self {
        let path = dir.join(METRICS_SOCKET);
        Self { tally, path, link: None, sum: None, host: None, ignored_since: None }
    }

    /// Call it about once a second, and when the client's link to the member changes.
    pub(in crate::node) fn check(&mut self, now: Instant, is_linked: bool) {
        self.receive();
        if self.link.is_none() {
            self.link = self.connect().ok();
        }
        if !is_linked || self.link.as_ref().is_some_and(|link| link.is_accepted) {
            self.ignored_since = None;
        } else if now >= *self.ignored_since.get_or_insert(now) + IGNORED_MAX {
            // A later member would report the calls of days as those of one instant.
            self.tally.discard_uncollected();
        }
    }

    /// The ledger for a member that starts here, after the host that the file `HOST` names.
    ///
    /// It continues the sum only if that host has kept it. Otherwise a scrape may have seen lower
    /// counters since, and Prometheus would take the return to the old values for an increase.
    pub(in crate::node) fn inherit(&mut self, last_host: Option<&str>) -> Option<Inheritance> {
        self.tally.file()?;
        self.receive();
        let kept = self.sum.take().filter(|sum| Some(sum.keeper()) == last_host.map(number_of));
        let sum = kept.or_else(|| Tally::shared().ok().map(Arc::new))?;
        sum.set_keeper(number_of(&process_name()));
        self.host.take().iter().for_each(|host| sum.collect(host));
        self.sum = Some(Arc::clone(&sum));
        Some(Inheritance { sum, host: Arc::clone(&self.tally) })
    }

    fn connect(&self) -> io::Result<Link> {
        let file = self.tally.file().filter(|_| self.path.exists()).ok_or(ErrorKind::NotFound)?;
        let socket = unix::connect(&self.path)?;
        let link = Link { _exclusive: Exclusive::new(&socket), socket, is_accepted: false };
        send_with_file(&link.socket, &[IoSlice::new(&[0])], file.as_fd())?;
        Ok(link)
    }

    /// Takes the files that have arrived, and drops a link that has ended.
    fn receive(&mut self) {
        while let Some(link) = &mut self.link {
            match receive_with_file(&link.socket, &mut [0]) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) | Ok((0, _)) => self.link = None,
                Ok((_, file)) => {
                    let tally = file.and_then(|file| Tally::map(file).ok());
                    match std::mem::replace(&mut link.is_accepted, true) {
                        false => self.sum = tally.map(Arc::new),
                        true => self.host = tally.map(Tally::without_file),
                    }
                }
            }
        }
    }
}

fn number_of(process: &str) -> u64 {
    u64::from(crc32fast::hash(process.as_bytes())) + 1
}

/// Allows for the restoration of a removed socket.
const IGNORED_MAX: Duration = Duration::from_secs(5);

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn reporter() -> Reporter {
        Reporter::new(Arc::new(Tally::shared().unwrap()), Path::new("/dev/null"))
    }

    #[test]
    fn only_the_calls_on_a_member_that_collects_none_are_discarded() {
        for (is_linked, seconds, expected) in [(true, 4, 3), (true, 5, 0), (false, 3600, 3)] {
            let (mut reporter, now) = (reporter(), Instant::now());
            reporter.check(now, is_linked);
            reporter.tally.count_failed(3);
            reporter.check(now + Duration::from_secs(seconds), is_linked);
            let sum = Tally::default();
            sum.collect(&reporter.tally);
            assert_eq!(sum.calls().counts.failed, expected, "{is_linked} {seconds}");
        }
    }

    #[test]
    fn a_sum_is_continued_only_directly_after_its_keeper() {
        let own = process_name();
        for (last_host, expected) in [(Some(&*own), 3), (Some("other:1"), 0), (None, 0)] {
            let mut reporter = reporter();
            reporter.inherit(None).unwrap().sum.count_failed(3);
            assert_eq!(reporter.inherit(last_host).unwrap().sum.calls().counts.failed, expected);
        }
    }
}
