//! `ring upgrade`: finalizes an upgrade.

use std::time::Duration;

use clap::Subcommand;
use serde_json::json;

use crate::connect::connect_as_admin;
use crate::exit::Stop;
use crate::flags::Common;
use crate::output;

/// `ring upgrade`.
#[derive(Debug, Subcommand)]
pub(crate) enum Upgrade {
    /// Switch to a new data format, after which no member can return to the previous release
    Finalize {
        /// The number of the format, as `ring status` shows it
        #[arg(value_parser = clap::value_parser!(u8).range(1..))]
        format: u8,
    },
}

pub(crate) async fn run(common: &Common, args: &Upgrade) -> Result<(), Stop> {
    let Upgrade::Finalize { format } = *args;
    let node = connect_as_admin(common, common.timeout_or(Duration::from_secs(10))).await?;
    node.finalize_upgrade(format).await.map_err(|error| {
        Stop::new(Stop::code_of(error.error()), format!("finalizing format {format}: {error}"))
    })?;
    let format = node.format();
    if common.json {
        return output::json(&json!({ "format": format }));
    }
    output::line(format!("the cluster has data format {format}"))
}
