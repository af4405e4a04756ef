//! `ring ui`: the console, a web page about a running cluster. The server is a client of the
//! cluster.
//!
//! | module | contents |
//! |---|---|
//! | `server` | HTTP: connections, the files of the page, response headers |
//! | `guard` | the checks of `Host`, `Origin` and the token |
//! | `api` | the calls of the page, and their errors |
//! | `overview` | health, members, shards and the hash ring |
//! | `keys`, `jobs`, `topics`, `locks` | the views of data, and their actions |
//! | `letters` | dead letters, and what replays have done with them |
//! | `tasks` | Celery's tasks in jobs |
//! | `listing` | one sorted page from all shards |
//! | `shown` | bytes in JSON |
//!
//! `assets/` holds the page: plain JavaScript modules, compiled into the command as they are.

mod api;
mod guard;
mod jobs;
mod keys;
mod letters;
mod listing;
mod locks;
mod overview;
mod server;
mod shown;
mod tasks;
mod topics;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use libring::Node;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::{OnceCell, Semaphore};

use self::guard::Token;
use self::overview::Sampler;
use crate::command::dev::members::Members;
use crate::connect::Target;
use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::output;
use crate::process::Signals;

/// `ring ui`.
#[derive(Debug, Args)]
pub(crate) struct Ui {
    /// Port of the page, on 127.0.0.1 [default: any free port]
    #[arg(long)]
    port: Option<u16>,
    /// Let the page edit keys, pause queues, retry and remove jobs, resume procs and replay dead
    /// letters
    #[arg(long)]
    allow_writes: bool,
}

/// Serves the console until a signal arrives.
pub(crate) async fn run(common: &Common, args: &Ui) -> Result<(), Stop> {
    let console = Console::new(common, Target::of(common)?, args.allow_writes);
    console.node().await?;
    let mut signals = Signals::new()?;
    let url = start(console, args.port.unwrap_or(0)).await?;
    let mode = match args.allow_writes {
        true => "Anyone with this address can change data.",
        false => "It is read-only; --allow-writes enables its actions.",
    };
    output::emit(
        common.json,
        || format!("Console: {url}\n{mode} Ctrl-C stops it."),
        || json!({ "url": url, "allow_writes": args.allow_writes }),
    )?;
    signals.stop().await;
    Ok(())
}

/// Serves a console in the background, and returns its address with the token. Port 0 selects a
/// free port.
pub(crate) async fn start(console: Console, port: u16) -> Result<String, Stop> {
    let unusable = |e| {
        let text = format!("cannot listen on 127.0.0.1:{port}: {e}");
        Stop::new(Code::Io, if port == 0 { text } else { text + "; choose another --port" })
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(unusable)?;
    let address = listener.local_addr().map_err(unusable)?;
    let token = Token::new()?;
    // A browser sends a fragment neither to the server nor in `Referer`.
    let url = format!("http://{address}/#token={}", token.text());
    tokio::spawn(server::serve(listener, token, Arc::new(console)));
    Ok(url)
}

/// The state that all requests share.
#[derive(Debug)]
pub(crate) struct Console {
    target: Target,
    node: OnceCell<Node>,
    deadline: Duration,
    allows_writes: bool,
    /// The members that run in this process. Set only for `ring dev`.
    members: Option<Arc<Members>>,
    sampler: Sampler,
    /// One permit for each action in progress.
    actions: Arc<Semaphore>,
}

impl Console {
    /// The console of `ring dev`. It connects at its first request, so that a cluster has no
    /// additional client until the page is opened.
    pub(crate) fn of_dev(common: &Common, target: Target, members: Arc<Members>) -> Self {
        Self { members: Some(members), ..Self::new(common, target, true) }
    }

    fn new(common: &Common, target: Target, allows_writes: bool) -> Self {
        Self {
            target,
            node: OnceCell::new(),
            deadline: common.timeout_or(Duration::from_secs(3)),
            allows_writes,
            members: None,
            sampler: Sampler::default(),
            actions: Arc::new(Semaphore::new(ACTIONS_MAX)),
        }
    }

    async fn node(&self) -> Result<&Node, Stop> {
        let connect = async || {
            let node = self.target.connect(self.deadline).await?;
            libring::survey::await_registry(&node, self.deadline).await;
            Ok(node)
        };
        self.node.get_or_try_init(connect).await
    }
}

/// The maximum number of actions in progress.
const ACTIONS_MAX: usize = 16;
/// The maximum number of rows on a page of a list.
const PAGE_ROWS: usize = 50;
