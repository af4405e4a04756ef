//! Detects a setting that stands below `[tags]` or `[members]` of a configuration file. TOML
//! assigns such a line to that table, so the member would start without the setting. Public only
//! for the command.
//!
//! A *flag* is a key in the spelling of the command line, such as `secret-file` or `member`.

/// Whether a member has a value for a flag.
pub type IsSet<'a> = &'a dyn Fn(&str) -> bool;

/// Checks a name in the table of tags, and returns the cause and the remedy if it is refused.
pub fn check_tag(name: &str, is_set: IsSet<'_>) -> Result<(), String> {
    let flag = name.replace('_', "-");
    let remedy = if ["secret", "accept-secret"].contains(&&*flag) {
        format!("put the secret in a file, and write {flag}-file above that line")
    } else if is_missing(&flag, is_set) {
        String::from("write it above that line")
    } else {
        return Ok(());
    };
    Err(format!(
        "{name} is below [tags], so it is a tag and not a setting: {remedy}, or list the tags as \
         tags = [\"{name}=...\"] if it is one"
    ))
}

/// As [`check_tag`], for the table of members. An extra name changes the cluster's initial members.
pub fn check_member(name: &str, is_set: IsSet<'_>) -> Result<(), String> {
    if !ADDRESSES.contains(&name) || is_set(name) {
        return Ok(());
    }
    Err(format!(
        "{name} is below [members], so it is a member and not a setting: write it above that line, \
         or list the members as members = [\"{name}=...\"] if it is one"
    ))
}

/// Whether `flag` decides a member's cluster, directory or protection, and neither it nor a flag
/// that replaces it is set.
pub fn is_missing(flag: &str, is_set: IsSet<'_>) -> bool {
    let sources: &[&str] = match flag {
        "join" | "member" | "members" => &["join", "member"],
        "expect" | "listen" | "advertise" => &[flag, "member"],
        "keys" | "secret-file" => &["keys", "secret-file"],
        "accept-secret-file" | "cluster" | "data" | "replication" | "shards" => &[flag],
        _ => return false,
    };
    !sources.iter().any(|source| is_set(source))
}

/// The keys whose values are addresses.
pub const ADDRESSES: [&str; 4] = ["advertise", "join", "listen", "metrics"];
