//! Parsing and validation of node addresses. Every configured address passes through here.

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::os::unix::net::SocketAddr as UnixAddr;
use std::path::Path;

/// An invalid address. The message gives the problem and the expected format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressError {
    /// The input, without surrounding whitespace.
    pub address: String,
    /// The problem and the expected format.
    pub problem: String,
}

impl fmt::Display for AddressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} is not an address: {}", self.address, self.problem)
    }
}

impl std::error::Error for AddressError {}

/// Validates an address and trims surrounding whitespace. An address is `host:port`, or `unix:`
/// followed by the absolute path of a Unix domain socket. Host names are not resolved.
///
/// Opening a node validates its [`Options`](crate::Options) in the same way. Call this to reject an
/// invalid address earlier, for example while its file and line are still known.
///
/// # Errors
/// The text has no valid host or no port, or contains more than one address.
///
/// ```
/// assert_eq!(libring::transport::parse_address(" 10.0.0.1:4701 ")?, "10.0.0.1:4701");
/// let error = libring::transport::parse_address("http://10.0.0.1:4701").unwrap_err();
/// assert!(error.to_string().contains("leave out \"http://\""));
/// # Ok::<(), libring::errors::AddressError>(())
/// ```
pub fn parse_address(text: &str) -> Result<String, AddressError> {
    let address = text.trim();
    let checked = match unix_path(address) {
        Some(path) => check_path(path),
        None => check_host_and_port(address),
    };
    match checked {
        Ok(()) => Ok(address.to_owned()),
        Err(problem) => Err(AddressError { address: address.to_owned(), problem }),
    }
}

/// The path that an address names, if the address refers to a Unix domain socket.
pub(crate) fn unix_path(address: &str) -> Option<&Path> {
    address.strip_prefix(UNIX).map(Path::new)
}

/// Returns the address's host if its port is 0, which lets the operating system choose a port.
pub(crate) fn host_without_port(address: &str) -> Option<&str> {
    let (host, port) = address.rsplit_once(':')?;
    (port.parse() == Ok(0_u16) && unix_path(address).is_none()).then_some(host)
}

/// Whether an address needs name resolution.
pub(crate) fn is_host_name(address: &str) -> bool {
    unix_path(address).is_none() && address.parse::<SocketAddr>().is_err()
}

fn check_path(path: &Path) -> Result<(), String> {
    if !path.is_absolute() {
        return Err("unix: needs an absolute path".into());
    }
    // A long path is reached through a short alias of its directory.
    let name = path.file_name().filter(|name| name.len() <= FILE_NAME_BYTES_MAX);
    let has_nul = path.as_os_str().as_encoded_bytes().contains(&0);
    let dialled = name.filter(|_| !has_nul).map_or(path, Path::new);
    UnixAddr::from_pathname(dialled).map(drop).map_err(|error| error.to_string())
}

fn check_host_and_port(address: &str) -> Result<(), String> {
    if address.is_empty() {
        return Err(format!("it is empty, {EXPECTED}"));
    }
    if let Some((scheme, _)) = address.split_once("://") {
        return Err(format!("leave out \"{scheme}://\", {EXPECTED}"));
    }
    if address.contains([',', ';']) || address.contains(char::is_whitespace) {
        return Err(format!(
            "it contains whitespace or a comma; give each address separately, {EXPECTED}"
        ));
    }
    if address.parse::<SocketAddr>().is_ok() {
        return Ok(());
    }
    if address.starts_with('[') {
        let problem = "brackets hold an IPv6 address, with an optional numeric scope, and the \
                       port follows: [fe80::1%2]:4701";
        return Err(problem.into());
    }
    let Some((host, port)) = address.rsplit_once(':') else {
        return Err(format!("it has no port, {EXPECTED}"));
    };
    if host.contains(':') {
        return check_bare_ipv6(host);
    }
    if port.parse::<u16>().is_err() {
        return Err(format!("{port:?} is not a port, {EXPECTED}"));
    }
    check_host(host)
}

/// Checks an IPv6 host without brackets. The address's last number is then the port: `::1:4701` is
/// port 4701 of `::1`.
fn check_bare_ipv6(host: &str) -> Result<(), String> {
    let number = host.split('%').next().unwrap_or_default();
    match number.parse::<Ipv6Addr>() {
        Ok(_) => Ok(()),
        Err(_) => {
            Err("expected one colon, before the port; put an IPv6 address in brackets: [::1]:4701"
                .into())
        }
    }
}

/// Checks the syntax of a host name. The check is laxer than DNS, because hosts files and
/// containers allow more names.
fn check_host(host: &str) -> Result<(), String> {
    if host.is_empty() {
        return Err(format!("it has no host, {EXPECTED}; 0.0.0.0 listens on all interfaces"));
    }
    let is_fine = |c: &char| c.is_alphanumeric() || ['-', '.', '_'].contains(c);
    if let Some(wrong) = host.chars().find(|c| !is_fine(c)) {
        return Err(format!("a host name cannot contain {wrong:?}, {EXPECTED}"));
    }
    let name = host.strip_suffix('.').unwrap_or(host);
    if name.len() > NAME_BYTES_MAX || name.split('.').any(str::is_empty) {
        return Err(format!("the host name is invalid, {EXPECTED}"));
    }
    let is_number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if name.split('.').all(is_number) && !is_ipv4(host) {
        return Err(format!("{host:?} is no IPv4 address, {EXPECTED}"));
    }
    Ok(())
}

/// Follows `inet_aton`: with fewer than four numbers, the last one fills the remaining bytes.
fn is_ipv4(host: &str) -> bool {
    let numbers: Result<Vec<u64>, _> = host.split('.').map(str::parse).collect();
    let Ok(numbers) = numbers else { return false };
    let Some((last, first)) = numbers.split_last() else { return false };
    first.len() < 4
        && first.iter().all(|number| *number < 256)
        && *last < 1 << (32 - 8 * first.len())
}

/// The prefix of a Unix domain socket address.
pub(crate) const UNIX: &str = "unix:";
const EXPECTED: &str = "expected host:port or unix:/path";
/// The longest name of a socket that fits behind such an alias.
const FILE_NAME_BYTES_MAX: usize = 64;
/// The maximum length of a host name without its trailing dot (RFC 1035, section 2.3.4).
const NAME_BYTES_MAX: usize = 253;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_addresses_are_accepted() {
        for address in [
            "127.0.0.1:4701",
            "0.0.0.0:0",
            "localhost:4701",
            "node-a.example.:4701",
            "my_service:4701",
            "web.1:4701",
            "127.1:4701",
            "4f2a:4701",
            "bücher.example:4701",
            "[::1]:4701",
            "[fe80::1%2]:4701",
            "::1:4701",
            "fe80::1%eth0:4701",
            "unix:/run/ring/a.sock",
        ] {
            assert_eq!(parse_address(address).as_deref(), Ok(address));
        }
    }

    #[test]
    fn surrounding_whitespace_is_trimmed() {
        for text in [" a:1", "a:1 ", "\ta:1\r\n", "\u{a0}a:1\u{a0}"] {
            assert_eq!(parse_address(text).as_deref(), Ok("a:1"), "{text:?}");
        }
        assert_eq!(parse_address(" unix:/a b ").as_deref(), Ok("unix:/a b"));
    }

    #[test]
    fn invalid_addresses_are_rejected_with_the_cause() {
        for (text, cause) in [
            ("", "empty"),
            ("  ", "empty"),
            ("127.0.0.1", "no port"),
            (":4701", "no host"),
            ("http://127.0.0.1:4701", "leave out \"http://\""),
            ("tcp://a:1", "leave out \"tcp://\""),
            ("a:1,b:2", "give each address separately"),
            ("a:1 b:2", "give each address separately"),
            ("a:1;b:2", "give each address separately"),
            ("a:1/", "\"1/\" is not a port"),
            ("a:http", "\"http\" is not a port"),
            ("a:65536", "\"65536\" is not a port"),
            ("a:1:2", "one colon"),
            ("::1", "[::1]:4701"),
            ("fe80::abcd", "[::1]:4701"),
            ("[::1]", "the port follows"),
            ("[fe80::1%eth0]:1", "numeric scope"),
            ("[localhost]:1", "brackets hold an IPv6 address"),
            ("*:4701", "'*'"),
            ("$HOST:4701", "'$'"),
            ("a=b:4701", "'='"),
            ("user@a:4701", "'@'"),
            ("a\u{200b}:4701", "'\\u{200b}'"),
            ("a..b:4701", "host name is invalid"),
            ("127.0.0.256:4701", "no IPv4 address"),
            ("1.2.3.4.5:4701", "no IPv4 address"),
            ("unix:relative", "absolute path"),
            ("unix:", "absolute path"),
        ] {
            let error = parse_address(text).expect_err(text).to_string();
            assert!(error.contains(cause), "{text:?}: {error}");
            assert!(error.contains("is not an address: "), "{error}");
        }
        let long = format!("{}:1", "long-name.".repeat(30));
        assert!(parse_address(&long).is_err());
    }
}
