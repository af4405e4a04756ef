//! A `libring://` URL in place of a data directory or of addresses.
//!
//! Users paste the URL of their service, so each command takes only the options that concern it.
//! Only `ring serve` runs the member that a URL describes.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::ArgMatches;
use clap::parser::ValueSource;
use libring::Options;
use libring::url::{NodeUrl, Setting};
use ring_core::config::Scope;

use super::{Cli, Command};
use crate::command::backup::restore::First;
use crate::command::serve::Serve;
use crate::exit::{Code, Stop};
use crate::flags::{Common, Origins, limits};

/// Replaces each URL in `cli` by what the command takes from it. `typed` is the parsed command
/// line, and `variable` is the value of `RING_DATA`.
#[expect(clippy::wildcard_enum_match_arm, reason = "the other commands take no directory")]
pub(super) fn resolve(
    cli: &mut Cli,
    typed: &ArgMatches,
    variable: Option<&OsString>,
) -> Result<(), Stop> {
    let typed = typed.subcommand().map_or(typed, |(_, typed)| typed);
    let flags = Flags { typed, origins: Origins::default() };
    let common = &mut cli.common;
    if cli.command.is_client() {
        return for_client(common, &flags, variable);
    }
    match &mut cli.command {
        Command::Restore(restore) => {
            if let Some(data) = &mut restore.data {
                for_first_member(common, &mut restore.first, data, &flags)?;
            }
        }
        Command::Recover(recover) => {
            recover.dirs.iter_mut().try_for_each(|dir| to_directory("DIR", dir).map(drop))?;
            for_first_member(common, &mut recover.first, &mut recover.data, &flags)?;
        }
        Command::AcceptLoss(args) => {
            args.dir.iter_mut().try_for_each(|dir| to_directory("DIR", dir).map(drop))?;
        }
        Command::Fsck(args) => drop(to_directory("PATH", &mut args.dir)?),
        Command::Dev(dev) if as_url(&dev.data).is_some() => {
            let text = "--data: `ring dev` runs a cluster of its own, so give it a directory. To \
                        run the member of a URL, use `ring serve`";
            return Err(Stop::new(Code::Usage, text));
        }
        _ => {}
    }
    Ok(())
}

/// Refuses a URL in place of any other path, which would put its secret into the name of a file.
pub(super) fn check_paths(typed: &ArgMatches) -> Result<(), Stop> {
    let Some((name, typed)) = typed.subcommand() else { return Ok(()) };
    let takes_url = |id: &str| match id {
        "dir" | "dirs" => ["accept-loss", "fsck", "recover"].contains(&name),
        id => id == "data",
    };
    let ids = typed.ids().map(clap::Id::as_str).filter(|id| !takes_url(id));
    let mut paths = ids.filter_map(|id| typed.try_get_many::<PathBuf>(id).ok()?).flatten();
    if paths.any(|path| as_url(path).is_some()) {
        let text = "expected a path, not a URL: give the URL in RING_CONNECT, or to --data";
        return Err(wrong(name, text));
    }
    check_paths(typed)
}

/// Takes the place and the credentials. They override variables, which may be meant for another
/// cluster.
fn for_client(
    common: &mut Common,
    flags: &Flags<'_>,
    variable: Option<&OsString>,
) -> Result<(), Stop> {
    // The parser of the command line has split a URL at its commas.
    let addresses = common.connect.join(",");
    let (source, text) = match (&common.data, variable) {
        (Some(data), _) => ("--data", data.as_path()),
        (None, Some(variable)) if addresses.is_empty() => ("RING_DATA", Path::new(variable)),
        (None, _) if flags.is_typed("connect") => ("--connect", Path::new(&addresses)),
        (None, _) => ("RING_CONNECT", Path::new(&addresses)),
    };
    let Some(url) = parse(source, text)? else { return Ok(()) };
    flags.check(source, &url, |option| CLIENT_OPTIONS.contains(&option))?;
    if url.directory().is_none() && url.addresses().is_empty() {
        let text = "the URL has neither a directory nor the address of a member, so no other \
                    process can reach its node";
        return Err(wrong(source, text));
    }
    common.data = url.directory().map(PathBuf::from);
    common.connect = url.addresses();
    common.single_connection |= url.is_on("single_connection");
    // The command must handle what the service writes, but needs none of its lower limits.
    let raised = url.settings().iter().filter_map(Setting::limit).filter(|(limit, value)| {
        limit.scope != Scope::Member && (limit.default_value() + 1..=limit.max).contains(value)
    });
    common.limits.splice(..0, raised.map(|(limit, value)| limits::Setting { limit, value }));
    adopt(common, url);
    Ok(())
}

/// As [`resolve`], for `ring serve`, which takes all options.
pub(super) fn for_member(
    common: &mut Common,
    serve: &mut Serve,
    typed: &ArgMatches,
) -> Result<(), Stop> {
    let mut flags = Flags { typed, origins: serve.origins.clone() };
    let connect = common.connect.first().filter(|_| flags.is_typed("connect"));
    let members = serve.members.iter().map(|(_, address)| address);
    if connect.into_iter().chain(&serve.join).chain(members).any(|it| NodeUrl::is_meant(it)) {
        let text = "expected an address: `ring serve` takes a URL in --data or RING_DATA";
        return Err(Stop::new(Code::Usage, text));
    }
    if typed.value_source("keys") == Some(ValueSource::EnvVariable) {
        flags.origins.0.push(("keys".into(), "RING_KEYS".into()));
    }
    let source = flags.origin("data").unwrap_or_default();
    let url = serve.data.as_deref().map(|data| parse(&source, data)).transpose()?;
    let Some(url) = url.flatten() else { return Ok(()) };
    if url.is_on("client") || (url.directory().is_none() && !url.is_on("memory")) {
        let text = "the URL is that of a client: give one with a directory and without `client`, \
                    or use --data DIR with --join";
        return Err(wrong(&source, text));
    }
    flags.check(&source, &url, |option| !["data", "limits"].contains(&option))?;
    for (limit, _) in url.settings().iter().filter_map(Setting::limit) {
        if common.limits.iter().any(|given| given.limit.name == limit.name) {
            return Err(conflict(&source, &format!("limits.{}", limit.name), "--limits"));
        }
    }
    serve.data = url.directory().map(PathBuf::from);
    serve.memory = serve.data.is_none();
    adopt(common, url);
    Ok(())
}

/// Takes the directory and the names with which the service will open the new member.
fn for_first_member(
    common: &mut Common,
    first: &mut First,
    data: &mut PathBuf,
    flags: &Flags<'_>,
) -> Result<(), Stop> {
    let Some(url) = to_directory("--data", data)? else { return Ok(()) };
    flags.check("--data", &url, |option| ["cluster", "name"].contains(&option))?;
    first.name = url.text("name").map(String::from).or(first.name.take());
    common.cluster.get_or_insert_with(|| Options::default().cluster);
    adopt(common, url);
    Ok(())
}

/// Replaces a URL by its directory, and returns the URL. A path stays as it is.
fn to_directory(source: &str, path: &mut PathBuf) -> Result<Option<NodeUrl>, Stop> {
    let Some(url) = parse(source, path)? else { return Ok(None) };
    let missing = || wrong(source, "this command needs a data directory, and the URL has none");
    *path = url.directory().ok_or_else(missing)?.into();
    Ok(Some(url))
}

fn adopt(common: &mut Common, url: NodeUrl) {
    common.cluster = url.text("cluster").map(String::from).or(common.cluster.take());
    if url.get("secret").is_some() || url.text("keys").is_some() {
        common.keys = url.text("keys").map(PathBuf::from);
    }
    common.url = Some(url);
}

/// Returns `None` if the value is no URL.
fn parse(source: &str, value: &Path) -> Result<Option<NodeUrl>, Stop> {
    let url = as_url(value).map(|text| NodeUrl::parse(&text)).transpose();
    url.map_err(|error| wrong(source, &format!("URL: {}", error.problem)))
}

fn as_url(value: &Path) -> Option<String> {
    Some(value.to_string_lossy().into_owned()).filter(|text| NodeUrl::is_meant(text))
}

/// The settings beside a URL.
struct Flags<'a> {
    typed: &'a ArgMatches,
    origins: Origins,
}

impl Flags<'_> {
    /// Refuses a flag that sets or excludes an option that the command takes from the URL.
    fn check(&self, source: &str, url: &NodeUrl, is_taken: fn(&str) -> bool) -> Result<(), Stop> {
        for setting in url.settings().iter().filter(|setting| is_taken(setting.option)) {
            let own = [setting.option];
            let rivals = RIVALS.iter().find(|(option, _)| *option == setting.option);
            let rivals = rivals.map_or(&own[..], |(_, ids)| ids);
            if let Some(rival) = rivals.iter().find_map(|id| self.origin(id)) {
                return Err(conflict(source, &setting.key(), &rival));
            }
        }
        Ok(())
    }

    /// The flag, the variable or the line of the file that gives a setting, if any does.
    fn origin(&self, id: &str) -> Option<String> {
        let long = if ["members", "tags"].contains(&id) { id.trim_end_matches('s') } else { id };
        let flag = self.is_typed(id).then(|| format!("--{}", long.replace('_', "-")));
        flag.or_else(|| Some(self.origins.0.iter().find(|(other, _)| other == id)?.1.clone()))
    }

    fn is_typed(&self, id: &str) -> bool {
        self.typed.ids().any(|known| known == id)
            && self.typed.value_source(id) == Some(ValueSource::CommandLine)
    }
}

fn conflict(source: &str, option: &str, rival: &str) -> Stop {
    wrong(source, &format!("the URL sets {option}, which conflicts with {rival}: give only one"))
}

fn wrong(source: &str, problem: &str) -> Stop {
    Stop::new(Code::Usage, format!("{source}: {problem}"))
}

/// The options that a client takes, and for which it has flags.
const CLIENT_OPTIONS: [&str; 5] =
    ["accept_secret", "cluster", "keys", "secret", "single_connection"];

/// The ids of the flags that conflict with an option, unless that is only the flag of its name.
const RIVALS: [(&str, &[&str]); 7] = [
    ("accept_secret", &["accept_secret_file"]),
    ("expect", &["expect", "members"]),
    ("gossip", &["no_gossip"]),
    ("join", &["join", "members"]),
    ("keys", &["keys", "secret_file", "accept_secret_file"]),
    ("members", &["members", "join", "expect"]),
    ("secret", &["secret_file", "keys"]),
];
