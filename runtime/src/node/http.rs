//! The HTTP endpoint at [`Options::metrics`](crate::Options::metrics).
//!
//! It has no encryption or authentication, so it is meant for a trusted network. Each connection
//! gets one response. The time per connection, the size of the request head and the number of
//! connections are bounded.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use ring_core::ids::len_u64;
use ring_core::node::Unready;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::metrics::scrape;
use crate::security::{NoticeSource, Notices};
use crate::state::Shared;
use crate::state::health::Health;
use crate::sys::fd_limit::{Room, Shares};
use crate::sys::task::boxed;
use crate::sys::time::{self, sleep, timeout};

/// The endpoint starts before the recovery. Its probes therefore read only the node's health.
pub(super) struct Endpoint {
    health: Arc<Health>,
    /// The metrics until there is a node to measure.
    first_metrics: String,
    measured: OnceLock<Weak<Shared>>,
    warnings: Notices,
}

/// A resource that answers `GET` and `HEAD`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Metrics,
    Liveness,
    Readiness,
}

/// The path of each route.
const ROUTES: [(&str, Route); 3] =
    [("/metrics", Route::Metrics), ("/livez", Route::Liveness), ("/readyz", Route::Readiness)];

impl Endpoint {
    pub(super) fn new(health: Arc<Health>, first_metrics: String) -> Arc<Self> {
        let (measured, warnings) = (OnceLock::new(), Notices::default());
        Arc::new(Self { health, first_metrics, measured, warnings })
    }

    /// Serves the metrics of a node whose recovery has ended.
    pub(super) fn attach(&self, shared: &Arc<Shared>) {
        self.measured.get_or_init(|| Arc::downgrade(shared));
    }

    /// Returns the body of the response, or the reason why the service is unavailable.
    async fn get(&self, route: Route) -> Result<String, String> {
        match route {
            Route::Metrics => {
                let Some(shared) = self.measured.get() else {
                    return Ok(self.first_metrics.clone());
                };
                let shared = shared.upgrade().ok_or("the node has ended")?;
                scrape(&shared).await.map_err(|error| error.to_string())
            }
            Route::Liveness => probe(self.health.liveness()),
            Route::Readiness => probe(self.health.readiness()),
        }
    }
}

fn probe(result: Result<(), Unready>) -> Result<String, String> {
    result.map(|()| String::from("ok\n")).map_err(|why| format!("{}: {why}", why.code()))
}

/// Serves the endpoint until the task is aborted.
pub(super) async fn serve(listener: TcpListener, endpoint: Arc<Endpoint>) {
    // The open connections, oldest first, each with whether its request has arrived.
    let mut open: VecDeque<(JoinHandle<()>, Arc<AtomicBool>)> = VecDeque::new();
    loop {
        let socket = match listener.accept().await {
            Ok((socket, _)) => socket,
            Err(error) => {
                let (what, source) =
                    ("cannot accept connections for metrics", NoticeSource::Member(None));
                if let Some(before) = endpoint.warnings.admit(time::now(), source, what) {
                    tracing::warn!(%error, before, "{what}");
                }
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        // The last file descriptors are reserved for the WAL and the store.
        let descriptor = u64::try_from(socket.as_raw_fd()).unwrap_or(0);
        if Shares::now().room(descriptor) == Room::Files {
            continue;
        }
        open.retain(|(task, _)| !task.is_finished());
        // At the limit, a connection without a request gives way, so that idle ones cannot fail a
        // health check. If there is none, dropping the socket closes it.
        if open.len() >= PLACES {
            let idle =
                open.iter().position(|(_, has_request)| !has_request.load(Ordering::Relaxed));
            let Some((task, _)) = idle.and_then(|place| open.remove(place)) else { continue };
            task.abort();
        }
        let (endpoint, has_request) = (Arc::clone(&endpoint), Arc::new(AtomicBool::new(false)));
        let flag = Arc::clone(&has_request);
        let task = tokio::spawn(boxed(async move {
            // A scraper that times out or disconnects gets no response.
            drop(timeout(RESPONSE_TIMEOUT, answer(socket, &flag, &endpoint)).await);
        }));
        open.push_back((task, has_request));
    }
}

async fn answer(
    mut socket: TcpStream,
    has_request: &AtomicBool,
    endpoint: &Endpoint,
) -> io::Result<()> {
    let (route, is_head) = read_route(&mut socket).await?;
    has_request.store(true, Ordering::Relaxed);
    let (status, body) = match route {
        Ok(route) => match endpoint.get(route).await {
            Ok(body) => ("200 OK", body),
            Err(reason) => (UNAVAILABLE, format!("{reason}\n")),
        },
        Err(status) => {
            let paths = ROUTES.map(|(path, _)| path).join(", ");
            (status, format!("{status}: only GET {paths} is served\n"))
        }
    };
    let (len, body) = (body.len(), if is_head { "" } else { &body });
    let allow = if status == WRONG_METHOD { "Allow: GET, HEAD\r\n" } else { "" };
    let response = format!(
        "HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n\
         Content-Length: {len}\r\n{allow}Connection: close\r\n\r\n{body}"
    );
    socket.write_all(response.as_bytes()).await?;
    socket.shutdown().await
}

/// Reads the head of a request. Returns its route, or the HTTP status with which to reject it,
/// and whether its method is `HEAD`.
async fn read_route(
    socket: &mut (impl AsyncRead + Unpin),
) -> io::Result<(Result<Route, &'static str>, bool)> {
    let mut bytes = Vec::with_capacity(HEAD_BYTES);
    let mut socket = socket.take(len_u64(HEAD_BYTES));
    while socket.read_buf(&mut bytes).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut request = httparse::Request::new(&mut headers);
        match request.parse(&bytes) {
            Ok(httparse::Status::Partial) => {}
            Ok(httparse::Status::Complete(_)) => {
                return Ok((route_of(&request), request.method == Some("HEAD")));
            }
            Err(httparse::Error::TooManyHeaders) => return Ok((Err(TOO_LARGE), false)),
            Err(_) => return Ok((Err(MALFORMED), false)),
        }
    }
    Ok((Err(if bytes.len() < HEAD_BYTES { MALFORMED } else { TOO_LARGE }), false))
}

fn route_of(request: &httparse::Request<'_, '_>) -> Result<Route, &'static str> {
    let path = request.path.and_then(|target| target.split('?').next());
    match ROUTES.iter().find(|(known, _)| Some(*known) == path) {
        Some((_, route)) if matches!(request.method, Some("GET" | "HEAD")) => Ok(*route),
        Some(_) => Err(WRONG_METHOD),
        None => Err(NOT_FOUND),
    }
}

const MALFORMED: &str = "400 Bad Request";
const NOT_FOUND: &str = "404 Not Found";
const WRONG_METHOD: &str = "405 Method Not Allowed";
const TOO_LARGE: &str = "431 Request Header Fields Too Large";
const UNAVAILABLE: &str = "503 Service Unavailable";

/// The maximum number of concurrent connections.
const PLACES: usize = 16;
/// The timeout of a whole request and response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of a request head.
const HEAD_BYTES: usize = 8 << 10;
/// The maximum number of header fields in a request.
const HEADERS_MAX: usize = 100;
/// The pause after a failed `accept`.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::metrics::while_starting;
    use crate::options::Options;
    use crate::state::Base;

    #[tokio::test]
    async fn every_route_responds_during_the_recovery() {
        let base = Base::new(Options::default());
        let endpoint = Endpoint::new(base.health, while_starting(&base.options));
        assert_eq!(endpoint.get(Route::Liveness).await.as_deref(), Ok("ok\n"));
        assert!(endpoint.get(Route::Readiness).await.unwrap_err().starts_with("starting: "));
        let text = endpoint.get(Route::Metrics).await.unwrap();
        assert!(text.contains("\nring_readyz 0\n") && !text.contains("ring_log_bytes"), "{text}");
    }

    /// Reads a request that arrives in two parts.
    async fn route(lines: &str) -> Result<Route, &'static str> {
        let head = format!("{lines}\r\nHost: a\r\n\r\n");
        let (first, rest) = head.as_bytes().split_at(5);
        read_route(&mut first.chain(rest)).await.unwrap().0
    }

    #[tokio::test]
    async fn only_a_get_of_a_known_path_is_answered() {
        assert_eq!(route("GET /metrics HTTP/1.1").await, Ok(Route::Metrics));
        assert_eq!(route("GET /metrics?a=b HTTP/1.0").await, Ok(Route::Metrics));
        assert_eq!(route("POST /metrics HTTP/1.1").await, Err(WRONG_METHOD));
        assert_eq!(route("GET / HTTP/1.1").await, Err(NOT_FOUND));
        for wrong in ["", "GET", "GET /metrics", "GET /metrics HTTP/2", "GET  /metrics HTTP/1.1"] {
            assert_eq!(route(wrong).await, Err(MALFORMED), "{wrong}");
        }
        let cut = read_route(&mut &b"GET /metrics HTTP/1.1\r\n"[..]).await;
        assert_eq!(cut.unwrap().0, Err(MALFORMED));
    }

    #[tokio::test]
    async fn a_head_request_has_the_route_of_a_get() {
        let get = read_route(&mut &b"GET /metrics HTTP/1.1\r\n\r\n"[..]).await.unwrap();
        let head = read_route(&mut &b"HEAD /metrics HTTP/1.1\r\n\r\n"[..]).await.unwrap();
        assert_eq!((get.0, head.0), (Ok(Route::Metrics), Ok(Route::Metrics)));
        assert_ne!(get.1, head.1, "only one of the responses has a body");
    }

    #[tokio::test]
    async fn the_head_is_bounded() {
        for headers in ["\r\nA: b".repeat(HEADERS_MAX), format!("\r\nA: {:>HEAD_BYTES$}", "b")] {
            assert_eq!(route(&format!("GET /metrics HTTP/1.1{headers}")).await, Err(TOO_LARGE));
        }
    }
}
