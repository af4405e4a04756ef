//! `ring sem`: manual operations on semaphores, and inspection of semaphores, locks and elections.

use std::ffi::OsString;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use clap::{Args, Subcommand};
use libring::diagnostics::{Kind, SemaphoreInfo};
use libring::{Bytes, Error, Holding, Node, Token};
use ring_core::ids::len_usize;
use serde_json::{Map, Value, json};

use crate::child::guard::Signals;
use crate::child::{self, Conflict, LeaseTarget};
use crate::connect::{connect, this_process};
use crate::exit::{self, Code, Stop};
use crate::flags::absolute::Absolute;
use crate::flags::time::parse_lease;
use crate::flags::{Common, DEADLINE, Times, parse_permits};
use crate::output;

/// `ring sem`.
#[derive(Debug, Args)]
pub(crate) struct Sem {
    #[command(subcommand)]
    verb: Verb,
}

/// The subcommands of `ring sem`.
#[derive(Debug, Subcommand)]
enum Verb {
    /// Create a semaphore, unless it exists with the same number of permits
    Create {
        /// The semaphore
        name: String,
        /// Maximum number of concurrent holders
        #[arg(value_parser = parse_permits())]
        permits: u32,
    },
    /// Change the number of permits of a semaphore; holders keep theirs, and processes that give an
    /// earlier number keep working
    Resize {
        /// The semaphore
        name: String,
        /// The new maximum number of concurrent holders
        #[arg(value_parser = Absolute(parse_permits()), allow_negative_numbers = true)]
        permits: u32,
    },
    /// Acquire a permit without automatic renewal, and print its token and holder
    Acquire(Acquire),
    /// Renew the lease of a permit
    Renew {
        #[command(flatten)]
        held: Held,
        /// Duration of the lease from now; a lease is never shortened
        #[arg(long, value_name = "TIME", value_parser = parse_lease, default_value = "10s")]
        lease: Duration,
    },
    /// Release a permit
    Release(Held),
    /// Show the holders of a semaphore, lock or election, and the number of waiters
    Read {
        /// The semaphore, lock or election
        name: String,
    },
    /// Remove a semaphore; held permits still count until they are released or expire
    Destroy {
        /// The semaphore
        name: String,
    },
    /// List the semaphores, locks and elections with the most waiters
    List,
}

/// `ring sem acquire`.
#[derive(Debug, Args)]
struct Acquire {
    /// The semaphore
    name: String,
    /// Create the semaphore with N permits if it does not exist
    #[arg(long, value_name = "N", value_parser = parse_permits())]
    permits: Option<u32>,
    /// A unique holder name; repeating the command with it returns the same permit [default: a
    /// generated name]
    #[arg(long, value_name = "NAME")]
    holder: Option<OsString>,
    #[command(flatten)]
    times: Times,
    #[command(flatten)]
    conflict: Conflict,
}

/// A held permit, as `ring sem acquire` prints it.
#[derive(Debug, Args)]
struct Held {
    /// The semaphore
    name: String,
    /// The token that `acquire` printed
    token: u64,
    /// The holder that `acquire` printed
    holder: OsString,
}

/// Runs a subcommand of `ring sem`.
pub(crate) async fn run(common: &Common, args: &Sem) -> Result<(), Stop> {
    let node = connect(common, common.timeout_or(DEADLINE)).await?;
    let json = common.json;
    match &args.verb {
        Verb::Create { name, permits } => create(&node, json, name, *permits).await,
        Verb::Resize { name, permits } => resize(&node, json, name, *permits).await,
        Verb::Acquire(Acquire { name, permits, holder, times, conflict }) => {
            let holder = holder.as_ref().map_or_else(new_holder, bytes_of);
            let semaphore = node.semaphore(name, *permits);
            let semaphore = semaphore.with_lease(times.lease).with_wait(times.wait_or(common));
            let target = LeaseTarget { node: &node, kind: "semaphore", name, conflict: *conflict };
            let turn = semaphore.acquire_as(holder.clone());
            print_holding(json, &holder, child::take(&target, turn, &mut Signals::catch()?).await?)
        }
        Verb::Renew { held: Held { name, token, holder }, lease } => {
            let (holder, semaphore) = (bytes_of(holder), node.semaphore(name, None));
            let renewed = semaphore.with_lease(*lease).renew(holder.clone(), Token(*token)).await;
            print_holding(json, &holder, renewed.map_err(|e| failed("renew", name, &e))?)
        }
        Verb::Release(Held { name, token, holder }) => {
            let semaphore = node.semaphore(name, None);
            let released = semaphore.release(bytes_of(holder), Token(*token)).await;
            if !released.map_err(|e| failed("release", name, &e))? {
                let holder = output::show(holder.as_encoded_bytes());
                let line = format!("semaphore \"{name}\": \"{holder}\" has no permit");
                return Err(Stop::new(Code::No, line));
            }
            output::emit(json, || String::from("released"), || json!({ "released": true }))
        }
        Verb::Read { name } => {
            let info =
                node.semaphore(name, None).read().await.map_err(|e| failed("read", name, &e))?;
            output::emit(json, || show(&info), || json_of(&info, true))
        }
        Verb::Destroy { name } => {
            let removed = node.semaphore(name, None).destroy().await;
            removed.map_err(|e| failed("destroy", name, &e))?;
            output::emit(json, || String::from("removed"), || json!({ "removed": true }))
        }
        Verb::List => {
            let contended = node.contended().await;
            let contended = contended.map_err(|e| Stop::call("list of semaphores", &e))?;
            output::emit(
                json,
                || match contended.is_empty() {
                    true => String::from("nobody waits"),
                    false => table(&contended).trim_end().to_owned(),
                },
                || json!({ "contended": json_of_all(&contended) }),
            )
        }
    }
}

/// Prints the number in force, which differs from `permits` if the semaphore was resized since.
async fn create(node: &Node, json: bool, name: &str, permits: u32) -> Result<(), Stop> {
    let semaphore = node.semaphore(name, permits);
    semaphore.create().await.map_err(|e| failed("create", name, &e))?;
    let current = semaphore.read().await.map_err(|e| failed("read", name, &e))?.permits;
    if !json && current != permits {
        exit::aside("(the semaphore was resized; only `ring sem resize` changes its number)");
    }
    let (shown, count) = (output::show(name.as_bytes()), len_usize(current.into()));
    output::emit(
        json,
        || format!("{shown}: {}", output::count(count, "permit")),
        || json!({ "name": name, "permits": current }),
    )
}

async fn resize(node: &Node, json: bool, name: &str, permits: u32) -> Result<(), Stop> {
    // The handle has no number, so that a mistyped name creates nothing.
    let semaphore = node.semaphore(name, None);
    let previous = semaphore.resize(permits).await.map_err(|e| failed("resize", name, &e))?;
    // The resize has succeeded, so a failure of this read only omits the note.
    if !json
        && let Ok(info) = semaphore.read().await
        && info.active > info.permits
    {
        exit::aside(&format!(
            "({} holders keep their permits; no waiter is admitted until there is room)",
            info.active
        ));
    }
    let (shown, count) = (output::show(name.as_bytes()), len_usize(permits.into()));
    output::emit(
        json,
        || format!("{shown}: {}, previously {previous}", output::count(count, "permit")),
        || json!({ "name": name, "permits": permits, "previous": previous }),
    )
}

fn failed(call: &str, name: &str, error: &Error) -> Stop {
    Stop::call(&format!("{call} of semaphore \"{name}\""), error)
}

/// Prints the token, then the holder, so that a script can pass both on unchanged.
fn print_holding(json: bool, holder: &Bytes, holding: Holding) -> Result<(), Stop> {
    output::emit(
        json,
        || format!("{}\t{}", holding.token.0, output::show(holder)),
        || {
            let mut object = Map::new();
            output::put_bytes(&mut object, "holder", holder);
            object.insert(String::from("token"), Value::from(holding.token.0));
            object.insert(String::from("left_ms"), json!(holding.left.as_millis()));
            Value::from(object)
        },
    )
}

/// Generates a unique holder name.
fn new_holder() -> Bytes {
    Bytes::from(format!("{}/{:016x}", this_process(), RandomState::new().hash_one("holder")))
}

fn bytes_of(text: &OsString) -> Bytes {
    Bytes::copy_from_slice(text.as_encoded_bytes())
}

/// Formats one semaphore and its holders.
fn show(info: &SemaphoreInfo) -> String {
    let mut text = table(std::slice::from_ref(info));
    let rows = info.holders.iter().map(|holder| {
        vec![
            output::show(&holder.holder),
            holder.token.0.to_string(),
            output::span(Duration::from_nanos(holder.left)),
            output::show(&holder.value),
        ]
    });
    if !info.holders.is_empty() {
        text.push('\n');
        text.push_str(&output::table(&["HOLDER", "TOKEN", "LEASE", "VALUE"], rows.collect()));
    }
    text.trim_end().to_owned()
}

/// Formats one row for each semaphore.
pub(crate) fn table(all: &[SemaphoreInfo]) -> String {
    let rows = all.iter().map(|info| {
        vec![
            output::show(info.name.as_bytes()),
            String::from(word(info.kind)),
            match info.kind {
                Kind::Semaphore => format!("{} of {}", info.active, info.permits),
                Kind::Lock | Kind::Election | Kind::Life => info.active.to_string(),
            },
            info.waiting.to_string(),
        ]
    });
    output::table(&["NAME", "KIND", "HELD", "WAITING"], rows.collect())
}

/// The JSON form of `table`.
pub(crate) fn json_of_all(all: &[SemaphoreInfo]) -> Value {
    all.iter().map(|info| json_of(info, false)).collect()
}

pub(crate) fn json_of(info: &SemaphoreInfo, with_holders: bool) -> Value {
    let mut object = json!({
        "name": info.name,
        "kind": word(info.kind),
        "permits": (info.kind == Kind::Semaphore).then_some(info.permits),
        "held": info.active,
        "waiting": info.waiting,
    });
    if with_holders {
        let holders = info.holders.iter().map(|holder| {
            let mut object = Map::new();
            output::put_bytes(&mut object, "holder", &holder.holder);
            output::put_bytes(&mut object, "value", &holder.value);
            object.insert(String::from("token"), Value::from(holder.token.0));
            object.insert(String::from("left_ms"), Value::from(holder.left / 1_000_000));
            Value::from(object)
        });
        object["holders"] = holders.collect();
    }
    object
}

fn word(kind: Kind) -> &'static str {
    match kind {
        Kind::Semaphore => "semaphore",
        Kind::Lock => "lock",
        Kind::Election => "election",
        Kind::Life => "keys",
    }
}
