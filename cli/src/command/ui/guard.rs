//! Decides which requests are served.
//!
//! Any web page and any local user can send requests to a loopback port. Three checks reject them:
//!
//! 1. `Host` must name the loopback interface. Otherwise a page could read responses through a DNS
//!    name of its own that resolves to 127.0.0.1 (DNS rebinding). Any port is accepted, so that an
//!    SSH tunnel works.
//! 2. `Origin`, if present, must be the console's own.
//! 3. A call needs the token in `Authorization`. A cookie would also reach every other port of the
//!    host.

use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, ORIGIN};
use subtle::ConstantTimeEq;

use super::api::Problem;
use crate::exit::{Code, Stop};
use crate::output;

/// The secret in the console's address: 128 random bits, in hexadecimal.
pub(super) struct Token(String);

impl Token {
    pub(super) fn new() -> Result<Self, Stop> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes)
            .map_err(|e| Stop::new(Code::Io, format!("cannot generate a token: {e}")))?;
        Ok(Self(output::hex(&bytes)))
    }

    pub(super) fn text(&self) -> &str {
        &self.0
    }

    pub(super) fn check(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let given =
            headers.get(AUTHORIZATION).and_then(|it| it.as_bytes().strip_prefix(b"Bearer "));
        if bool::from(given.unwrap_or_default().ct_eq(self.0.as_bytes())) {
            return Ok(());
        }
        let text = "the token is missing or wrong: open the address that the command printed";
        Err(Problem::new(StatusCode::UNAUTHORIZED, text))
    }
}

/// Checks `Host` and `Origin`.
pub(super) fn check_source(headers: &HeaderMap) -> Result<(), Problem> {
    let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let with_port = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    if !["127.0.0.1", "localhost", "[::1]"].contains(&with_port.map_or(host, |(name, _)| name)) {
        let text = "the console is served only as 127.0.0.1 or localhost";
        return Err(Problem::new(StatusCode::FORBIDDEN, text));
    }
    let own = format!("http://{host}");
    if headers.get_all(ORIGIN).iter().any(|origin| origin != own.as_str()) {
        let text = "the console does not serve pages of another origin";
        return Err(Problem::new(StatusCode::FORBIDDEN, text));
    }
    Ok(())
}
