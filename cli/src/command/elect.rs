//! `ring elect` and `ring leader`: leader election among processes.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use libring::errors::SemaphoreError;
use libring::{Bytes, Error, Failure, Leader as Elected};
use serde_json::{Map, Value, json};

use crate::child::guard::Signals;
use crate::child::{self, Conflict, Grace, LeaseTarget};
use crate::connect::connect;
use crate::exit::{Code, Stop};
use crate::flags::time::{parse_lease, parse_wait};
use crate::flags::{Common, DEADLINE};
use crate::output;

/// `ring elect`.
#[derive(Debug, Args)]
pub(crate) struct Elect {
    /// The election
    name: String,
    /// The value that `ring leader` shows while this process leads, like an address
    value: OsString,
    /// How long a leader may be unresponsive before another candidate can take over
    #[arg(long, value_name = "TIME", value_parser = parse_lease, default_value = "10s")]
    lease: Duration,
    /// How long to campaign; 0 does not wait [default: until elected]
    #[arg(long, value_name = "TIME", value_parser = parse_wait)]
    wait: Option<Duration>,
    #[command(flatten)]
    grace: Grace,
    #[command(flatten)]
    conflict: Conflict,
    /// The command to run while this process leads, with its arguments; without one, the process
    /// leads until interrupted
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// `ring leader`.
#[derive(Debug, Args)]
pub(crate) struct Leader {
    /// The election
    name: String,
    /// Show each new leader, until interrupted
    #[arg(long)]
    watch: bool,
}

/// Campaigns, then leads until the command exits or a signal arrives.
pub(crate) async fn elect(common: &Common, args: &Elect) -> Result<(), Stop> {
    let reserve = args.grace.reserve(args.lease)?;
    let node = connect(common, common.timeout_or(DEADLINE)).await?;
    let mut election = node.election(&args.name).with_lease(args.lease);
    if let Some(wait) = args.wait {
        election = election.with_wait(wait);
    }
    let target =
        LeaseTarget { node: &node, kind: "election", name: &args.name, conflict: args.conflict };
    let turn = election.elect(Bytes::copy_from_slice(args.value.as_encoded_bytes()));
    if !args.command.is_empty() {
        return child::run(&target, turn, reserve, &args.command).await;
    }
    let mut signals = Signals::catch()?;
    let lease = child::take(&target, turn, &mut signals).await?;
    let token = lease.token().0;
    output::emit(
        common.json,
        || format!("leads with token {token}"),
        || json!({ "token": token }),
    )?;
    tokio::select! {
        _ = signals.next() => {}
        () = lease.lost() => {
            return Err(Stop::new(Code::Lost, format!("{} is lost", target.what())));
        }
    }
    child::release(lease).await;
    Ok(())
}

/// Prints the leader, once or at each change.
pub(crate) async fn leader(common: &Common, args: &Leader) -> Result<(), Stop> {
    let time_limit = common.timeout_or(DEADLINE);
    let node = connect(common, time_limit).await?;
    let what = format!("leader of election \"{}\"", args.name);
    let mut observer = node.election(&args.name).observe();
    if !args.watch {
        let late = Err(Error::Failed(Failure::Deadline));
        let leader = tokio::time::timeout(time_limit, observer.next()).await.unwrap_or(late);
        let leader = leader.and_then(|leader| leader.ok_or(SemaphoreError::NotFound.into()));
        return match leader {
            Ok(leader) => output::emit(common.json, || show(&leader), || json(&leader)),
            Err(Error::Semaphore(SemaphoreError::NotFound)) => {
                Err(Stop::new(Code::No, format!("election \"{}\": nobody leads", args.name)))
            }
            Err(error) => Err(Stop::call(&what, &error)),
        };
    }
    loop {
        let next = tokio::select! {
            next = observer.next() => next,
            () = crate::signal::ctrl_c() => return Ok(()),
        };
        match next {
            Ok(leader) => output::emit(
                common.json,
                || leader.as_ref().map_or_else(|| String::from("(nobody leads)"), show),
                || leader.as_ref().map_or(Value::Null, json),
            )?,
            Err(error) => return Err(Stop::call(&what, &error)),
        }
    }
}

fn show(leader: &Elected) -> String {
    output::show(&leader.value)
}

fn json(leader: &Elected) -> Value {
    let mut object = Map::new();
    output::put_bytes(&mut object, "value", &leader.value);
    output::put_bytes(&mut object, "holder", &leader.holder);
    object.insert(String::from("token"), Value::from(leader.token.0));
    Value::from(object)
}
