//! `ring keys`: manages a cluster's CA, and the keys that it issues to members and clients.
//!
//! ```text
//! DIR/cluster                     the cluster's name
//! DIR/ca.pem                      the CA's certificate
//! DIR/ca.key                      its private key: can issue any identity; members do not need it
//! DIR/datagram.keys               the datagram keys
//! DIR/issued.pem                  every certificate issued, oldest first
//! DIR/revoked.pem                 the revocation list, once there is one
//! DIR/members/NAME/               one member's files: its --keys
//! DIR/clients/NAME/               one client's files: its --keys
//! ```
//!
//! Files are readable only by their owner, and are replaced atomically.

mod issued;
mod revoke;

use std::fs::{self, DirBuilder, DirEntry, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process;
use std::time::{Duration, SystemTime};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use libring::Options;
use libring::security::datagram::{self, Step};
use libring::security::files::{CA_FILE, CERTIFICATE_FILE, DATAGRAM_FILE, KEY_FILE, REVOKED_FILE};
use libring::security::{Right, Role, Subject};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use serde_json::json;

use self::issued::Issued;
use self::revoke::Revoke;
use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::output;

/// `ring keys`.
#[derive(Debug, Args)]
pub(crate) struct Keys {
    #[command(subcommand)]
    pub(crate) verb: KeysVerb,
}

/// The subcommands of `ring keys`.
#[derive(Debug, Subcommand)]
pub(crate) enum KeysVerb {
    /// Create a certificate authority (CA) for a cluster, and keys for its members and clients
    New(KeysNew),
    /// Create keys for additional members and clients
    Add(KeysAdd),
    /// Replace the certificates of members and clients; running nodes reload the new files
    Renew(KeysAdd),
    /// Revoke certificates before they expire; this also applies to open connections
    Revoke(Revoke),
    /// Perform the next of the three steps that rotate the datagram key
    RotateDatagram {
        /// The CA directory that `ring keys new` created
        #[arg(value_name = "AUTHORITY")]
        dir: PathBuf,
    },
}

/// `ring keys new`.
#[derive(Debug, Args)]
pub(crate) struct KeysNew {
    /// The CA directory to create
    #[arg(value_name = "AUTHORITY")]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) names: Names,
}

/// `ring keys add` and `ring keys renew`.
#[derive(Debug, Args)]
pub(crate) struct KeysAdd {
    /// The CA directory that `ring keys new` created
    #[arg(value_name = "AUTHORITY")]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) names: Names,
}

/// The members and clients that get keys, and the validity of their certificates.
#[derive(Debug, Args)]
pub(crate) struct Names {
    /// Issue keys for a member; they are valid only for this member name
    #[arg(long = "member", value_name = "NAME")]
    pub(crate) members: Vec<String>,
    /// Issue keys for a client, such as this command
    #[arg(long = "client", value_name = "NAME")]
    pub(crate) clients: Vec<String>,
    /// Validity of the certificates in days
    #[arg(long, value_name = "N", default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub(crate) days: u32,
    /// Permission of the clients [default: admin; a known name keeps its permission]
    #[arg(long, requires = "clients", value_parser = right_parser())]
    pub(crate) right: Option<Right>,
}

/// Makes, renews or revokes keys.
pub(crate) fn run(common: &Common, args: &Keys) -> Result<(), Stop> {
    match &args.verb {
        KeysVerb::New(args) => new(common, args),
        KeysVerb::Add(args) => add(common, args),
        KeysVerb::Renew(args) => renew(common, args),
        KeysVerb::Revoke(args) => revoke::run(common, args),
        KeysVerb::RotateDatagram { dir } => rotate(common, dir),
    }
}

/// Reads `--right`.
fn right_parser() -> impl TypedValueParser<Value = Right> {
    PossibleValuesParser::new(Right::ALL.map(Right::as_str))
        .map(|text| Right::parse(&text).expect("it is one of the possible values"))
}

fn new(common: &Common, args: &KeysNew) -> Result<(), Stop> {
    let cluster = common.cluster.clone().unwrap_or_else(|| Options::default().cluster);
    if args.names.members.is_empty() {
        return Err(usage("a cluster has members: name each with --member"));
    }
    make(&args.dir, &cluster, &args.names)?;
    let dir = args.dir.display();
    emit(
        common,
        &args.dir,
        &args.names,
        &format!(
            "keys of cluster \"{cluster}\" are in {dir}\n  \
             {dir}/ca.key can issue more keys: keep it on a machine that runs no member\n  \
             copy each directory below to its machine, and pass its path as --keys"
        ),
    )
}

fn add(common: &Common, args: &KeysAdd) -> Result<(), Stop> {
    if args.names.members.is_empty() && args.names.clients.is_empty() {
        return Err(usage("nothing to add: name a node with --member or --client"));
    }
    let mut authority = Authority::named(common, &args.dir)?;
    authority.issue_all(&args.dir, &args.names)?;
    let text = format!("added to cluster \"{}\"", authority.cluster);
    emit(common, &args.dir, &args.names, &text)
}

fn renew(common: &Common, KeysAdd { dir, names }: &KeysAdd) -> Result<(), Stop> {
    if names.members.is_empty() && names.clients.is_empty() {
        return Err(usage("nothing to renew: name a node with --member or --client"));
    }
    names.check()?;
    let mut authority = Authority::named(common, dir)?;
    // Validate all names before writing anything.
    let mut all = Vec::new();
    for (role, name) in with_roles(&names.members, &names.clients) {
        let (newest, _) = authority.issued.of(role, name)?;
        all.push((role, name, names.right.unwrap_or(newest.right)));
    }
    for (role, name, right) in all {
        authority.issue(dir, role, name, right, names.days)?;
    }
    let text = "renewed: copy each directory below to its machine; running nodes reload it\n  \
                the old certificates stay valid: `ring keys revoke --replaced` revokes them";
    emit(common, dir, names, text)
}

fn rotate(common: &Common, dir: &Path) -> Result<(), Stop> {
    let path = dir.join(DATAGRAM_FILE);
    let text = read(&path)?;
    let (next, step) = datagram::rotate(&text).map_err(|e| bad(&path, &e.to_string()))?;
    let mut copies: Vec<PathBuf> = places(dir)?.iter().map(|it| it.join(DATAGRAM_FILE)).collect();
    copies.retain(|copy| copy.exists());
    // Write the CA's own copy last, so that an interrupted rotation repeats the same step.
    copies.push(path.clone());
    for copy in copies {
        replace(&copy, &next)?;
    }
    let (did, id, then) = match step {
        Step::Added { id } => (
            "added",
            id,
            "it decrypts but does not encrypt yet; copy the file to all members, then rotate again",
        ),
        Step::Promoted { id } => (
            "promoted",
            id,
            "it now encrypts, and the old key still decrypts; copy the file to all members, then \
             rotate again",
        ),
        Step::Dropped { id } => {
            ("dropped", id, "it is no longer accepted; copy the file to all members")
        }
    };
    if common.json {
        return output::json(&json!({ "file": path, "step": did, "id": id }));
    }
    output::line(format!("{}: key {id} {did}: {then}", path.display()))
}

/// Prints the keys that were created.
fn emit(common: &Common, dir: &Path, names: &Names, text: &str) -> Result<(), Stop> {
    let places = |role, names: &[String]| -> Vec<PathBuf> {
        names.iter().map(|name| place(dir, role, name)).collect()
    };
    let members = places(Role::Member, &names.members);
    let clients = places(Role::Client, &names.clients);
    if common.json {
        return output::json(&json!({ "dir": dir, "members": members, "clients": clients }));
    }
    let lines = members.iter().chain(&clients).map(|place| format!("\n{}", place.display()));
    output::line(format!("{text}{}", lines.collect::<String>()))
}

/// Creates the keys of a new cluster atomically.
pub(crate) fn make(dir: &Path, cluster: &str, names: &Names) -> Result<(), Stop> {
    check_name("--cluster", cluster)?;
    names.check()?;
    let stop = |e: &io::Error| Stop::io(dir.display().to_string(), e);
    let entries: Vec<_> = match fs::read_dir(dir).and_then(Iterator::collect) {
        Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|e| stop(&e))?,
    };
    let is_kept = |it: &DirEntry| libring::is_placeholder(&it.file_name()) && it.path().is_file();
    if !entries.iter().all(is_kept) {
        return Err(usage(&format!(
            "{} is not empty, and keys are never overwritten: choose a new directory, or \
             `ring keys add`",
            dir.display()
        )));
    }
    let mut name = dir.file_name().unwrap_or_default().to_os_string();
    name.push(format!(".new-{}", process::id()));
    let aside = dir.with_file_name(name);
    let made = make_aside(&aside, cluster, names).and_then(|()| {
        // A rename replaces only a directory without any entry.
        let take = |entry: &DirEntry| fs::rename(entry.path(), aside.join(entry.file_name()));
        let taken = entries.iter().try_for_each(take);
        taken.and_then(|()| fs::rename(&aside, dir)).map_err(|e| stop(&e))
    });
    if made.is_err() {
        for entry in &entries {
            // It may not have been moved.
            let _: io::Result<()> = fs::rename(aside.join(entry.file_name()), entry.path());
        }
        // The partial directory is useless, and contains private keys.
        let _: io::Result<()> = fs::remove_dir_all(&aside);
    }
    made
}

/// The certificate parameters of the CA with this key.
fn authority_params(key: &KeyPair, cluster: &str) -> Result<CertificateParams, Stop> {
    let mut params = CertificateParams::new(Vec::new()).map_err(|e| failed(&e))?;
    let tag = params
        .key_identifier(key)
        .iter()
        .take(4)
        .fold(String::new(), |tag, byte| tag + &format!("{byte:02x}"));
    // Each CA has a unique name, so a certificate's issuer identifies its cluster.
    let title = format!("ring authority {tag} of {cluster}");
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, title);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    (params.not_before, params.not_after) = span(AUTHORITY_DAYS);
    Ok(params)
}

fn make_aside(dir: &Path, cluster: &str, names: &Names) -> Result<(), Stop> {
    let key = KeyPair::generate().map_err(|e| failed(&e))?;
    let params = authority_params(&key, cluster)?;
    let issuer = CertifiedIssuer::self_signed(params, key).map_err(|e| failed(&e))?;
    let datagram = datagram::new_file().map_err(|e| failed(&e))?;
    make_new_dir(dir)?;
    write(&dir.join(CLUSTER_FILE), cluster)?;
    write(&dir.join(CA_FILE), &issuer.pem())?;
    write(&dir.join(CA_KEY_FILE), &issuer.key().serialize_pem())?;
    write(&dir.join(DATAGRAM_FILE), &datagram)?;
    Authority::read(dir)?.issue_all(dir, names)
}

/// The key directory of a member or a client.
pub(crate) fn place(dir: &Path, role: Role, name: &str) -> PathBuf {
    let role = match role {
        Role::Member => MEMBERS,
        Role::Client => CLIENTS,
    };
    dir.join(role).join(name)
}

/// The directories of all members and clients.
fn places(dir: &Path) -> Result<Vec<PathBuf>, Stop> {
    let mut all = Vec::new();
    for parent in [MEMBERS, CLIENTS].map(|role| dir.join(role)).iter().filter(|it| it.exists()) {
        let stop = |e| Stop::io(parent.display().to_string(), &e);
        for entry in fs::read_dir(parent).map_err(stop)? {
            all.push(entry.map_err(stop)?.path());
        }
    }
    all.retain(|place| place.is_dir());
    Ok(all)
}

fn with_roles<'a>(members: &'a [String], clients: &'a [String]) -> Vec<(Role, &'a str)> {
    let members = members.iter().map(|name| (Role::Member, &**name));
    members.chain(clients.iter().map(|name| (Role::Client, &**name))).collect()
}

/// The CA, which signs certificates.
struct Authority {
    cluster: String,
    pem: String,
    issuer: Issuer<'static, KeyPair>,
    datagram: String,
    issued: Issued,
    /// The revocation list.
    revoked: Option<String>,
    /// A file lock that excludes concurrent commands, which could undo each other's revocations.
    _lock: File,
}

impl Authority {
    /// Like `read`, but also checks that `--cluster`, if given, names the CA's cluster.
    fn named(common: &Common, dir: &Path) -> Result<Self, Stop> {
        let authority = Self::read(dir)?;
        if let Some(named) = &common.cluster
            && *named != authority.cluster
        {
            let text = format!(
                "--cluster {named}: the keys in {} are for cluster \"{}\"",
                dir.display(),
                authority.cluster
            );
            return Err(usage(&text));
        }
        Ok(authority)
    }

    fn read(dir: &Path) -> Result<Self, Stop> {
        let key_path = dir.join(CA_KEY_FILE);
        let key = KeyPair::from_pem(&read(&key_path)?)
            // Discard the parser's error, which could quote the private key.
            .map_err(|_| bad(&key_path, "holds no private key in PEM"))?;
        let lock = File::open(&key_path).and_then(|file| file.lock().map(|()| file));
        let lock = lock.map_err(|e| bad(&key_path, &format!("cannot lock it: {e}")))?;
        let ca_path = dir.join(CA_FILE);
        let pem = read(&ca_path)?;
        let issuer =
            Issuer::from_ca_cert_pem(&pem, key).map_err(|e| bad(&ca_path, &e.to_string()))?;
        let cluster = read(&dir.join(CLUSTER_FILE))?;
        let datagram = read(&dir.join(DATAGRAM_FILE))?;
        let (issued, revoked) = (Issued::read(dir)?, read_if_exists(&dir.join(REVOKED_FILE))?);
        Ok(Self { cluster, pem, issuer, datagram, issued, revoked, _lock: lock })
    }

    fn issue_all(&mut self, dir: &Path, names: &Names) -> Result<(), Stop> {
        names.check()?;
        let all = with_roles(&names.members, &names.clients);
        // Validate all names before writing anything.
        for (role, name) in &all {
            let place = place(dir, *role, name);
            if place.exists() {
                return Err(usage(&format!(
                    "{} exists, and is not overwritten: `ring keys renew` makes new keys for it",
                    place.display()
                )));
            }
        }
        for (role, name) in all {
            // If a certificate was issued to this name before, the name keeps its permission, even
            // though its key directory no longer exists.
            let earlier = self.issued.all_of(role, name)?.pop().map(|newest| newest.right);
            let right = names.right.or(earlier).unwrap_or(Right::Admin);
            self.issue(dir, role, name, right, names.days)?;
        }
        Ok(())
    }

    fn issue(
        &mut self,
        dir: &Path,
        role: Role,
        name: &str,
        right: Right,
        days: u32,
    ) -> Result<(), Stop> {
        let subject = Subject { cluster: self.cluster.clone(), role, name: name.to_owned() };
        let key = KeyPair::generate().map_err(|e| failed(&e))?;
        let mut params = CertificateParams::new(Vec::new()).map_err(|e| failed(&e))?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        let uri = subject.to_uri_with(right).try_into().map_err(|e| failed(&e))?;
        params.subject_alt_names = vec![SanType::URI(uri)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = match role {
            // Members both dial and accept connections.
            Role::Member => {
                vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth]
            }
            Role::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
        };
        (params.not_before, params.not_after) = span(days);
        let certificate = params.signed_by(&key, &self.issuer).map_err(|e| failed(&e))?;
        // Record the certificate first: an unrecorded certificate cannot be revoked by name.
        self.issued.record(&certificate.pem())?;

        let place = place(dir, role, name);
        make_dir(&place)?;
        replace(&place.join(CA_FILE), &self.pem)?;
        replace(&place.join(CERTIFICATE_FILE), &certificate.pem())?;
        replace(&place.join(KEY_FILE), &key.serialize_pem())?;
        if let Some(list) = &self.revoked {
            replace(&place.join(REVOKED_FILE), list)?;
        }
        match role {
            Role::Member => replace(&place.join(DATAGRAM_FILE), &self.datagram),
            Role::Client => Ok(()),
        }
    }
}

impl Names {
    /// Checks that each name is valid both as a node name and as a directory name.
    fn check(&self) -> Result<(), Stop> {
        for (flag, names) in [("--member", &self.members), ("--client", &self.clients)] {
            for (place, name) in names.iter().enumerate() {
                check_name(flag, name)?;
                if name.starts_with('.') || name.contains('/') {
                    let text =
                        format!("{flag} {name:?}: a name may not begin with . or contain a /");
                    return Err(usage(&text));
                }
                if names[..place].contains(name) {
                    return Err(usage(&format!("{flag} {name:?}: given twice")));
                }
            }
        }
        Ok(())
    }
}

fn check_name(flag: &str, name: &str) -> Result<(), Stop> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        let text = format!("{flag} {name:?}: a name has 1 to {NAME_BYTES_MAX} bytes of plain text");
        return Err(usage(&text));
    }
    Ok(())
}

/// A validity period of `days` days. It starts an hour ago to allow for clock skew.
fn span<T: From<SystemTime>>(days: u32) -> (T, T) {
    let now = SystemTime::now();
    let end = now + Duration::from_secs(u64::from(days) * 86_400);
    ((now - Duration::from_secs(3600)).into(), end.into())
}

fn make_dir(path: &Path) -> Result<(), Stop> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|e| Stop::io(path.display().to_string(), &e))
}

/// As [`make_dir`], but fails if the directory already exists, because it may belong to another
/// user.
fn make_new_dir(path: &Path) -> Result<(), Stop> {
    path.parent().map_or(Ok(()), make_dir)?;
    let made = DirBuilder::new().mode(0o700).create(path);
    made.map_err(|e| Stop::io(path.display().to_string(), &e))
}

/// Creates a file that only its owner can read.
fn write(path: &Path, text: &str) -> Result<(), Stop> {
    create(path, text).map_err(|e| Stop::io(path.display().to_string(), &e))
}

fn create(path: &Path, text: &str) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Replaces a file's content atomically.
fn replace(path: &Path, text: &str) -> Result<(), Stop> {
    let aside = path.with_extension(format!("new-{}", process::id()));
    let replaced = create(&aside, text).and_then(|()| fs::rename(&aside, path));
    if replaced.is_err() {
        let _: io::Result<()> = fs::remove_file(&aside);
    }
    replaced
        .and_then(|()| path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all()))
        .map_err(|e| Stop::io(path.display().to_string(), &e))
}

fn read_if_exists(path: &Path) -> Result<Option<String>, Stop> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        Err(e) => Err(Stop::io(path.display().to_string(), &e)),
    }
}

fn read(path: &Path) -> Result<String, Stop> {
    fs::read_to_string(path).map_err(|e| {
        let way_out = "`ring keys new` makes it";
        Stop::new(Code::Io, format!("{}: {e}; {way_out}", path.display()))
    })
}

fn usage(text: &str) -> Stop {
    Stop::new(Code::Usage, text)
}

fn bad(path: &Path, problem: &str) -> Stop {
    Stop::new(Code::Io, format!("{}: {problem}", path.display()))
}

fn failed(error: &dyn std::error::Error) -> Stop {
    Stop::new(Code::Io, format!("cannot make keys: {error}"))
}

const CLUSTER_FILE: &str = "cluster";
const CA_KEY_FILE: &str = "ca.key";
const MEMBERS: &str = "members";
const CLIENTS: &str = "clients";
const NAME_BYTES_MAX: usize = 255;
/// The validity of a CA, in days.
const AUTHORITY_DAYS: u32 = 3650;
