//! What a configuration must be, so that a node can be made of it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Config, ConfigError, Limits, Timers};
use crate::wire::bounded::MEMBERS_MAX;

/// Most bytes of a name and of an address.
pub(crate) const TEXT_MAX: usize = 255;
/// The numbers of replicas that a cluster can have.
pub(crate) const REPLICAS: core::ops::RangeInclusive<u32> = 1..=9;
/// Most members that found a cluster together.
pub(crate) const EXPECT_MAX: usize = 255;

/// A configuration that can be used, or the field that cannot.
pub(crate) fn validate(config: &Config) -> Result<(), ConfigError> {
    let wrong = |field, problem| Err(ConfigError { field, problem });
    for (field, name) in [("cluster", &config.cluster), ("name", &config.name)] {
        check_text(field, name)?;
        if name.is_empty() {
            return wrong(field, String::from("empty; 1 to 255 bytes are allowed"));
        }
    }
    check_text("address", &config.address)?;
    validate_limits(&config.limits)?;
    validate_timers(&config.timers)?;
    if config.client {
        if config.members.is_empty() {
            return wrong("members", String::from("a client needs an address to begin with"));
        }
        return Ok(());
    }
    if !config.join.is_empty() {
        if !config.members.is_empty() {
            let problem = "given together with members: a member either joins a cluster or is one of its founders";
            return wrong("join", String::from(problem));
        }
        if config.address.is_empty() {
            let problem = "missing: say where the others reach this member (host:port), which joins a cluster";
            return wrong("address", String::from(problem));
        }
    }
    validate_expect(config)?;
    if !config.members.is_empty() {
        let mut names: Vec<&str> = config.members.iter().map(|member| member.0.as_str()).collect();
        names.sort_unstable();
        if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return wrong("members", format!("{:?} stands there twice", pair[0]));
        }
        for (name, address) in &config.members {
            check_text("members", name)?;
            check_text("members", address)?;
        }
        if names.contains(&"") {
            return wrong("members", String::from("a name is empty; 1 to 255 bytes are allowed"));
        }
        if !names.contains(&config.name.as_str()) {
            let problem = format!("{:?} is not one of the members {names:?}", config.name);
            return wrong("name", problem);
        }
        if names.len() > 255 {
            return wrong("members", format!("{} members; 255 are allowed", names.len()));
        }
    }
    if config.shards > 65_536 {
        return wrong("shards", format!("{}; at most 65536 are allowed", config.shards));
    }
    if !REPLICAS.contains(&config.replication) {
        return wrong("replication", format!("{}; 1 to 9 are allowed", config.replication));
    }
    Ok(())
}

fn validate_expect(config: &Config) -> Result<(), ConfigError> {
    let Some(expect) = config.expect else { return Ok(()) };
    let wrong = |field, problem| Err(ConfigError { field, problem });
    if !config.members.is_empty() {
        let problem = "given together with members: the list says how many they are";
        return wrong("expect", String::from(problem));
    }
    if expect == 0 || usize::from(expect) > config.limits.members.min(EXPECT_MAX) {
        let most = config.limits.members.min(EXPECT_MAX);
        return wrong("expect", format!("{expect}; 1 to {most} are allowed"));
    }
    if config.address.is_empty() {
        let problem = "missing: say where the others reach this member (host:port)";
        return wrong("address", String::from(problem));
    }
    let mut told: Vec<&String> = config.join.iter().collect();
    told.sort_unstable();
    told.dedup();
    if told.len() > usize::from(expect) {
        let problem = format!(
            "{} addresses, but {expect} members are expected, and who is at these addresses is to be one of them",
            told.len()
        );
        return wrong("join", problem);
    }
    Ok(())
}

/// A name or an address as the directory's table takes it: longer ones and those with control
/// characters are nobody's.
fn check_text(field: &'static str, text: &str) -> Result<(), ConfigError> {
    if text.len() > TEXT_MAX {
        let problem = format!("{} bytes; {TEXT_MAX} are allowed", text.len());
        return Err(ConfigError { field, problem });
    }
    if text.contains(char::is_control) {
        let problem = format!("{text:?} holds a control character; none is allowed");
        return Err(ConfigError { field, problem });
    }
    Ok(())
}

fn validate_limits(limits: &Limits) -> Result<(), ConfigError> {
    let wrong = |problem| Err(ConfigError { field: "limits", problem });
    if !(1..=MEMBERS_MAX).contains(&limits.members) {
        let problem = format!("members: {}; 1 to {MEMBERS_MAX} are allowed", limits.members);
        return wrong(problem);
    }
    // More than this a peer refuses to decode.
    let counts = [limits.append_entries, limits.batch_ops, limits.scan_keys];
    if counts.iter().any(|&count| count == 0 || count > 65_536)
        || !(1..=4096).contains(&limits.session_window)
    {
        let problem = String::from(
            "append_entries, batch_ops and scan_keys must be 1 to 65536, session_window 1 to 4096",
        );
        return wrong(problem);
    }
    if limits.transfer_bytes < 4 << 10 {
        let problem = format!("transfer_bytes: {}; at least 4096 a second", limits.transfer_bytes);
        return wrong(problem);
    }
    let sizes = [
        limits.key_bytes,
        limits.value_bytes,
        limits.batch_bytes,
        limits.append_bytes,
        limits.scan_bytes,
        limits.chunk_bytes,
        limits.body_bytes,
    ];
    let large = sizes.iter().any(|&size| size > 12 << 20) || limits.headers_bytes > 1 << 20;
    if large || limits.name_bytes > 255 {
        let problem = String::from(
            "lengths of keys, values, batches, appends, pages, chunks and bodies may be 12 MiB, headers 1 MiB, names \
             255",
        );
        return wrong(problem);
    }
    Ok(())
}

fn validate_timers(timers: &Timers) -> Result<(), ConfigError> {
    let wrong = |problem| Err(ConfigError { field: "timers", problem });
    let all = [
        timers.election_min,
        timers.election_max,
        timers.heartbeat,
        timers.redial_min,
        timers.redial_max,
        timers.handshake,
        timers.retry,
        timers.session_ttl,
        timers.cursor_ttl,
    ];
    if all.iter().any(|time| time.is_zero() || *time > Duration::from_secs(3600)) {
        return wrong(String::from("each must be above zero and at most an hour"));
    }
    if timers.session_ttl > Duration::from_secs(60) {
        return wrong(String::from("session_ttl may be 60 s: groups forget a session then"));
    }
    if timers.election_min.is_zero() || timers.election_min > timers.election_max {
        let problem = String::from("election_min must be above zero and at most election_max");
        return wrong(problem);
    }
    if timers.heartbeat.is_zero() || timers.heartbeat * 2 > timers.election_min {
        let problem = String::from("heartbeat must be above zero and at most half of election_min");
        return wrong(problem);
    }
    Ok(())
}
