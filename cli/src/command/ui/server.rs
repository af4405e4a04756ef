//! The console's HTTP server.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use libring::Bytes;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use super::Console;
use super::api::{self, Problem};
use super::guard::{self, Token};

/// Accepts connections forever.
pub(super) async fn serve(listener: TcpListener, token: Token, console: Arc<Console>) {
    let (token, room) = (Arc::new(token), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    while let Ok(permit) = Arc::clone(&room).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            // The process may have run out of file descriptors.
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (token, console) = (Arc::clone(&token), Arc::clone(&console));
        let service = service_fn(move |request| {
            let (token, console) = (Arc::clone(&token), Arc::clone(&console));
            async move { Ok::<_, Infallible>(respond(route(request, &token, console).await)) }
        });
        tokio::spawn(async move {
            let mut http = http1::Builder::new();
            http.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT);
            // A broken connection affects only its own client.
            drop(http.serve_connection(TokioIo::new(stream), service).await);
            drop(permit);
        });
    }
}

/// Returns the media type and the body of the response to a request.
async fn route(
    request: Request<Incoming>,
    token: &Token,
    console: Arc<Console>,
) -> Result<(&'static str, Bytes), Problem> {
    let (head, body) = request.into_parts();
    guard::check_source(&head.headers)?;
    let path = head.uri.path();
    let Some(call) = path.strip_prefix("/api/") else {
        let file = FILES.iter().find(|(name, ..)| *name == path);
        let file = file.filter(|_| matches!(head.method, Method::GET | Method::HEAD));
        let (_, kind, text) = file.ok_or(Problem::new(StatusCode::NOT_FOUND, "no such file"))?;
        return Ok((kind, Bytes::from_static(text.as_bytes())));
    };
    token.check(&head.headers)?;
    // Reads use POST too, because a key may be too long for a URL.
    if head.method != Method::POST {
        return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, "a call must use POST"));
    }
    let value = api::call(console, call, &read(body).await?).await?;
    Ok((JSON, value.to_string().into()))
}

async fn read(body: Incoming) -> Result<Bytes, Problem> {
    match tokio::time::timeout(READ_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(e)) if e.is::<LengthLimitError>() => {
            let text = format!("the request exceeds {BODY_BYTES_MAX} bytes: use `ring kv put`");
            Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text))
        }
        Ok(Err(e)) => Err(Problem::new(StatusCode::BAD_REQUEST, format!("the body: {e}"))),
        Err(_) => Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "the body is incomplete")),
    }
}

fn respond(result: Result<(&'static str, Bytes), Problem>) -> Response<Full<Bytes>> {
    let (status, kind, body) = match result {
        Ok((kind, body)) => (StatusCode::OK, kind, body),
        Err(Problem { status, text }) => {
            (status, JSON, json!({ "error": text }).to_string().into())
        }
    };
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With `no-referrer`, a browser may send `Origin: null` from the console's own page.
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ];
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    response.headers_mut().extend(headers);
    response
}

/// The page's files, by path. They contain no data, so they need no token.
const FILES: [(&str, &str, &str); 20] = [
    ("/", "text/html; charset=utf-8", include_str!("assets/index.html")),
    ("/icon.svg", "image/svg+xml", include_str!("assets/icon.svg")),
    ("/style.css", "text/css; charset=utf-8", include_str!("assets/style.css")),
    ("/api.js", SCRIPT, include_str!("assets/api.js")),
    ("/app.js", SCRIPT, include_str!("assets/app.js")),
    ("/binary.js", SCRIPT, include_str!("assets/binary.js")),
    ("/charts.js", SCRIPT, include_str!("assets/charts.js")),
    ("/clicks.js", SCRIPT, include_str!("assets/clicks.js")),
    ("/dom.js", SCRIPT, include_str!("assets/dom.js")),
    ("/editor.js", SCRIPT, include_str!("assets/editor.js")),
    ("/jobs.js", SCRIPT, include_str!("assets/jobs.js")),
    ("/json.js", SCRIPT, include_str!("assets/json.js")),
    ("/keys.js", SCRIPT, include_str!("assets/keys.js")),
    ("/load.js", SCRIPT, include_str!("assets/load.js")),
    ("/locks.js", SCRIPT, include_str!("assets/locks.js")),
    ("/overview.js", SCRIPT, include_str!("assets/overview.js")),
    ("/parts.js", SCRIPT, include_str!("assets/parts.js")),
    ("/queues.js", SCRIPT, include_str!("assets/queues.js")),
    ("/tasks.js", SCRIPT, include_str!("assets/tasks.js")),
    ("/topics.js", SCRIPT, include_str!("assets/topics.js")),
];
const SCRIPT: &str = "text/javascript; charset=utf-8";
const JSON: &str = "application/json";
/// Allows only the console's own files. Trusted types also forbid parsing any string as HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";

const CONNECTIONS_MAX: usize = 64;
/// The maximum size of a request body. It fits a key and the longest editable value, JSON-escaped.
const BODY_BYTES_MAX: usize = 1 << 20;
/// The time limit for an idle connection, a request's head, and a request's body.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
