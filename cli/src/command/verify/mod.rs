//! `ring verify`: checks the data of a running cluster, and refills a chosen replica.
//!
//! | module | contents |
//! |---|---|
//! | `members` | the requests to the members, and their responses |
//! | `steps` | the scrub, the wait for repairs, and the comparisons |
//! | `outcome` | the result, as text, JSON and an exit code |

mod members;
mod outcome;
mod steps;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use libring::Node;
use libring::diagnostics::GroupId;

use self::members::Members;
use self::outcome::Outcome;
use crate::command::members::{connect_and_learn, find};
use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::output::events::Names;

/// `ring verify`.
#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Discard this member's replica of --shard, and refill it from another replica
    #[arg(long, value_name = "MEMBER", requires = "shard")]
    refill: Option<String>,
    /// The shard to refill: its number, or `registry`
    #[arg(long, value_name = "N", requires = "refill", value_parser = parse_shard)]
    shard: Option<GroupId>,
}

pub(crate) async fn run(common: &Common, args: &Verify) -> Result<(), Stop> {
    let node = connect_and_learn(common).await?;
    let registry = node.registry().ok_or_else(|| {
        Stop::new(Code::Unreachable, "verify: the registry is unavailable; see `ring status`")
    })?;
    let mut groups: Vec<GroupId> = registry.groups.iter().map(|it| it.group).collect();
    let mut members = Members::contact(&node).await?;
    let before = members.states.clone();

    let style = ProgressStyle::with_template("{bar:30} {percent:>3} % {msg}");
    let bar = if common.json { ProgressBar::hidden() } else { ProgressBar::no_length() };
    bar.set_style(style.expect("the template is valid"));
    if let (Some(name), Some(group)) = (&args.refill, args.shard) {
        refill(&node, &members, name, group).await?;
        groups = vec![group];
    } else {
        steps::scrub(&mut members, &bar).await;
    }
    steps::await_repairs(&mut members, &bar).await;
    let comparisons = steps::compare(&mut members, &groups, &bar).await;
    // The comparisons read every row, so they too can find damage.
    members.send(members::FOLLOW).await;
    bar.finish_and_clear();

    let names = Names::of(&node.members());
    let has_scrubbed = args.refill.is_none();
    Outcome { names, before, members, has_scrubbed, groups, comparisons }.report(common.json)
}

async fn refill(node: &Node, members: &Members, name: &str, group: GroupId) -> Result<(), Stop> {
    let member = find(&node.members(), name)?;
    let what = format!("refill of {} on \"{}\"", name_group(group), member.name);
    if let Some(cause) = members.unchecked.get(&member.id) {
        return Err(Stop::new(Code::Unreachable, format!("{what} has not begun: {cause}")));
    }
    let begun = node.verify_step(member.id, &format!("refill {}", group.0)).await;
    begun.map(drop).map_err(|error| Stop::call(&what, &error))
}

fn parse_shard(text: &str) -> Result<GroupId, &'static str> {
    match text {
        "registry" => Ok(GroupId::DIRECTORY),
        number => number.parse().map(GroupId).map_err(|_| "expected a number, or `registry`"),
    }
}

fn name_group(group: GroupId) -> String {
    match group {
        GroupId::DIRECTORY => String::from("the registry"),
        GroupId(shard) => format!("shard {shard}"),
    }
}
