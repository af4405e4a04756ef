//! The Rust program of `bench/wakeups/run.py`, which describes it: `wakeups ROLE PLACE CALLERS`.

use std::ops::Range;
use std::time::Instant;

use libring::{Data, HandlerError, Incoming, Node, Options, Request, Secret};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

type Problem = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main(flavor = "current_thread")]
#[expect(clippy::print_stdout, reason = "the result of a benchmark is what it prints")]
async fn main() -> Result<(), Problem> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [role, place, callers] = &arguments[..] else { return Err("expected 3 arguments".into()) };
    let callers: usize = callers.parse()?;
    let node = Node::open(options_of(role, place)?).await?;
    tokio::spawn(node.receive_here());
    if role == "responder" {
        let echo = |request: Incoming| async move { Ok::<_, HandlerError>(request.body().clone()) };
        node.handle("echo", echo)?;
    }
    let call = match role.as_str() {
        "client-request" => Call::Request,
        "shared-miss" => Call::Miss,
        _ => Call::Put,
    };
    let mut counts = read_lines();
    println!("ready");
    let mut next = 0;
    while let Some(count) = counts.recv().await {
        let (began, end) = (Instant::now(), next + count.parse::<usize>()?);
        let mut tasks = JoinSet::new();
        for first in next..next + callers {
            tasks.spawn(make_calls(node.clone(), call, first..end, callers));
        }
        while let Some(outcome) = tasks.join_next().await {
            outcome??;
        }
        println!("{}", began.elapsed().as_secs_f64());
        next = end;
    }
    Ok(node.close().await?)
}

fn options_of(role: &str, place: &str) -> Result<Options, Problem> {
    let secret = std::env::var("RING_SECRET").ok().filter(|secret| !secret.is_empty());
    let common = Options { secret: secret.map(Secret::new).transpose()?, ..Options::default() };
    Ok(match role {
        "client-put" | "client-request" => {
            Options { name: "caller".into(), client: true, join: vec![place.into()], ..common }
        }
        "responder" => Options { data: Data::Memory, listen: Some(place.into()), ..common },
        _ => Options { data: Data::Dir(place.into()), shared: true, ..common },
    })
}

/// Reads the standard input on a thread, so that the wait does not block the runtime.
fn read_lines() -> mpsc::UnboundedReceiver<String> {
    let (sender, receiver) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });
    receiver
}

async fn make_calls(
    node: Node,
    call: Call,
    numbers: Range<usize>,
    step: usize,
) -> Result<(), Problem> {
    let partition = node.partition("bench");
    for number in numbers.step_by(step) {
        match call {
            Call::Put => _ = partition.put(format!("k{}", number % KEYS), VALUE).await?,
            Call::Miss => _ = partition.get(format!("absent{number}")).await?,
            Call::Request => _ = node.request("key", Request::new("echo").body(BODY)).await?,
        }
    }
    Ok(())
}

#[derive(Clone, Copy)]
enum Call {
    Put,
    Miss,
    Request,
}

const KEYS: usize = 1000;
const VALUE: &[u8] = &[b'x'; 256];
const BODY: &[u8] = &[b'x'; 64];
