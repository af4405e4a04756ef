//! The URL that names a node. Public only for the command and the C library.
//!
//! ```text
//! libring://[:SECRET@]/absolute/directory[?OPTION=VALUE&...]
//! libring://[:SECRET@]HOST:PORT[,HOST:PORT...][?OPTION=VALUE&...]
//! ```
//!
//! Other tools mask only a URL's password, so both secrets stand there. During a rotation, the
//! password is `SECRET&accept_secret=OTHER`. A secret with an unescaped delimiter spills into the
//! other parts, so no error quotes a place or a value.

mod apply;
mod leftovers;
mod query;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::Path;

use percent_encoding::percent_decode_str;
use ring_core::ConfigError;

pub use self::query::{Setting, Value};
use super::address::{parse_address, unix_path};
use crate::data_dir::holds_member;

/// A valid URL. `Display` and `Debug` mask its secrets.
#[derive(Clone, PartialEq)]
pub struct NodeUrl {
    text: String,
    settings: Vec<Setting>,
}

/// What a disk has at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Found {
    Nothing,
    Directory,
    Member,
}

type Disk<'a> = &'a dyn Fn(&str) -> Found;

impl NodeUrl {
    /// Whether a text was meant as a URL, and not as a path, an address or a name. It may be
    /// malformed, as it is inside quotes, or with a misspelled scheme before a secret.
    #[must_use]
    pub fn is_meant(text: &str) -> bool {
        let Some((head, rest)) = text.split_once('/') else { return false };
        let head = head.to_ascii_lowercase();
        head.ends_with("libring:")
            || (head.ends_with("libring") && rest.starts_with('/'))
            || (head.ends_with(':') && rest.starts_with("/:"))
    }

    /// Parses a URL. It checks whether the directory exists, because only a new one can be a typo.
    ///
    /// # Errors
    /// The URL is malformed, or would create a member under a name that is probably not intended.
    pub fn parse(text: &str) -> Result<Self, ConfigError> {
        let disk = |path: &str| match Path::new(path) {
            path if holds_member(path) => Found::Member,
            path if path.exists() => Found::Directory,
            _ => Found::Nothing,
        };
        Self::parse_on(text, &disk).map_err(|problem| ConfigError { field: "url", problem })
    }

    fn parse_on(text: &str, disk: Disk<'_>) -> Result<Self, String> {
        let text = text.trim();
        let rest = text.strip_prefix(SCHEME).ok_or_else(|| leftovers::explain_start(text))?;
        if rest.contains(|c: char| c < ' ' || c == '#' || c == ';') {
            return Err(format!(
                "it has a #, a ; or a control character; remove any comment, and {ESCAPE}"
            ));
        }
        let (password, rest) = split_password(rest)?;
        let mut url = Self { text: text.into(), settings: parse_password(password)? };
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        url.settings.extend(parse_place(place, disk)?);
        // The names of a running member must stay valid, however they came about.
        let is_new = url.directory().is_some_and(|dir| disk(dir) != Found::Member);
        for (number, pair) in (1..).zip(query.split('&').filter(|pair| !pair.is_empty())) {
            let setting = query::parse(pair, number, is_new)?;
            if url.settings.iter().any(|other| other.key() == setting.key()) {
                return Err(format!("option '{}' is already set by the URL", setting.key()));
            }
            url.settings.push(setting);
        }
        Ok(url)
    }

    /// The options in the order of the URL, including those of its password and its place.
    #[must_use]
    pub fn settings(&self) -> &[Setting] {
        &self.settings
    }

    /// The value of an option, or of the first entry of a table.
    #[must_use]
    pub fn get(&self, option: &str) -> Option<&Value> {
        self.settings.iter().find(|it| it.option == option).map(|it| &it.value)
    }

    /// The value of an option that is text, unless it is empty.
    #[must_use]
    pub fn text(&self, option: &str) -> Option<&str> {
        let Value::Text(text) = self.get(option)? else { return None };
        Some(text.as_str()).filter(|text| !text.is_empty())
    }

    /// The data directory, in a URL of the first form.
    #[must_use]
    pub fn directory(&self) -> Option<&str> {
        self.text("data")
    }

    /// The whole URL, with its secrets.
    #[must_use]
    pub fn unmasked(&self) -> &str {
        &self.text
    }
}

impl fmt::Display for NodeUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.text.split_once('@').filter(|_| self.get("secret").is_some()) {
            Some((_, rest)) => write!(f, "{SCHEME}:**@{rest}"),
            None => f.write_str(&self.text),
        }
    }
}

impl fmt::Debug for NodeUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Splits the text after the scheme into the password, if there is one, and the rest.
fn split_password(text: &str) -> Result<(Option<&str>, &str), String> {
    let split = text.strip_prefix(':').and_then(|rest| rest.split_once('@'));
    match split {
        Some(("", _)) => Err(String::from("the secret is empty; set its variable, or remove `:@`")),
        Some((password, rest)) if !password.contains(['/', '?']) => {
            let has_spilled = rest.starts_with(':') || rest.contains('@');
            if has_spilled { Err(misplaced_secret()) } else { Ok((Some(password), rest)) }
        }
        Some(_) | None => {
            let authority = text.split(['/', '?']).next().unwrap_or(text);
            let has_secret = text.starts_with(':') || authority.contains('@');
            if has_secret { Err(misplaced_secret()) } else { Ok((None, text)) }
        }
    }
}

fn misplaced_secret() -> String {
    format!("a secret is written as {SCHEME}:SECRET@; {ESCAPE}")
}

fn parse_password(password: Option<&str>) -> Result<Vec<Setting>, String> {
    let secrets: Vec<&str> = password.iter().flat_map(|it| it.split(ACCEPT)).collect();
    if secrets.len() > SECRETS.len() {
        return Err(String::from("option 'accept_secret' is already set by the URL"));
    }
    let setting = |(option, text)| Ok(Setting::new(option, Value::Text(unescape(text)?)));
    SECRETS.into_iter().zip(secrets).map(setting).collect()
}

fn parse_place(place: &str, disk: Disk<'_>) -> Result<Vec<Setting>, String> {
    if place.is_empty() {
        return Ok(Vec::new());
    }
    if !place.starts_with('/') {
        let addresses = split_list(place.strip_suffix('/').unwrap_or(place));
        let is_tcp = |it: &String| unix_path(it).is_none() && parse_address(it).is_ok();
        if addresses.is_empty() || !addresses.iter().all(is_tcp) {
            let cause = leftovers::find(place).map(|it| format!(", but the place {it}"));
            let databases = || format!(", without a database number; {NO_DATABASES}");
            return Err(format!("expected {FORMS}{}", cause.unwrap_or_else(databases)));
        }
        return Ok(vec![Setting::new("join", Value::List(addresses))]);
    }
    if place.trim_matches('/').is_empty() {
        return Err(format!("the directory is missing; expected {FORMS}"));
    }
    // A database number would silently name another cluster.
    let last = place.rsplit('/').next().unwrap_or(place);
    if (1..=2).contains(&last.len()) && is_digits(last) {
        let remedy = "remove the database number, or end the directory with a slash";
        return Err(format!("{remedy}; {NO_DATABASES}"));
    }
    let data = Value::Text(leftovers::directory(place, disk)?);
    Ok(vec![Setting::new("data", data), Setting::new("shared", Value::Switch(true))])
}

/// Keeps a plus sign, which is common in secrets and paths.
fn unescape(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map(String::from).map_err(|_| format!("a % of the URL begins no UTF-8; {ESCAPE}"))
}

fn split_list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(String::from).collect()
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

const SCHEME: &str = "libring://";
const FORMS: &str = "libring:///absolute/directory, or libring://HOST:PORT,HOST:PORT";
const ESCAPE: &str = "percent-encode the special characters of a secret or a path";
const NO_DATABASES: &str = "partitions, prefixes and the names of queues keep data apart instead";
const SECRETS: [&str; 2] = ["secret", "accept_secret"];
/// Stands between the two secrets of a password.
const ACCEPT: &str = "&accept_secret=";
