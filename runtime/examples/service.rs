//! A shop whose three processes are the cluster. It takes orders in transactions, ships them in a
//! worker, writes reports under a lock, and shuts down without interrupting any of these.
//!
//! Run `cargo run -p libring --example service -- serve a`, and the same for `b` and `c`, in three
//! shells. The data is in `data/a` and so on. In a fourth shell, replace `serve a` with
//! `order 17` or with `report monday`.
//!
//! The tests run the same service on simulated hosts.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use libring::{Bytes, Data, HandlerError, Incoming, Job, JobError, Node, Options, Queue};
use libring::{Request, WorkerOptions};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [command, argument] = arguments.as_slice() else {
        return Err("usage: service serve a|b|c, service order ID, or service report NAME".into());
    };
    let addresses = ["127.0.0.1:7411", "127.0.0.1:7412", "127.0.0.1:7413"];
    if command == "serve" {
        libring::raise_descriptor_limit()?;
        return serve(member(argument, addresses), termination()).await;
    }
    let node = Node::open(client(addresses)).await?;
    let response = node.request(argument, Request::new(command)).await;
    node.close().await?;
    println!("{}", str::from_utf8(&response?.body)?);
    Ok(())
}

fn member(name: &str, addresses: [&str; 3]) -> Options {
    Options {
        name: name.into(),
        members: NAMES.map(String::from).into_iter().zip(addresses.map(String::from)).collect(),
        data: Data::Dir(format!("data/{name}").into()),
        shards: 4,
        // Requests that arrive before the handlers are registered wait for `Node::serve`.
        hold_requests: true,
        ..Options::default()
    }
}

fn client(addresses: [&str; 3]) -> Options {
    Options { client: true, join: addresses.map(String::from).into(), ..Options::default() }
}

/// Resolves at SIGTERM or Ctrl-C.
async fn termination() {
    let mut terminate = signal(SignalKind::terminate()).expect("SIGTERM can be handled");
    tokio::select! {
        _ = terminate.recv() => {}
        _ = tokio::signal::ctrl_c() => {}
    }
}

/// Runs a member until `shutdown` resolves. After an error, a supervisor should restart it.
async fn serve(options: Options, shutdown: impl Future<Output = ()>) -> Result<(), Box<dyn Error>> {
    let node = Node::open(options).await?;
    let result = run(&node, shutdown).await;
    // The node closes last, also after an error. It sends new requests to other members, waits for
    // its running handlers, and transfers its leaderships.
    node.close_within(GRACE_PERIOD).await?;
    result
}

async fn run(node: &Node, shutdown: impl Future<Output = ()>) -> Result<(), Box<dyn Error>> {
    node.handle("order", order)?;
    node.handle("report", report)?;
    node.serve();

    let shipper = node.clone();
    let handler = move |job| ship(shipper, job);
    let mut worker = shipments(node).work(WorkerOptions::new(), handler).await?;
    tokio::select! {
        biased; // A simulation cannot replay a random order.
        halt = node.halted() => return Err(halt.into()),
        error = worker.ended() => return Err(error.into()),
        () = shutdown => {}
    }
    // An HTTP server would stop here, before the worker. Both need the node to finish their work.
    worker.stop_within(GRACE_PERIOD).await;
    Ok(())
}

/// Stores an order and adds its job: both, or neither. A repeated order has no effect, so a caller
/// may retry after any error.
async fn order(request: Incoming) -> Result<&'static str, HandlerError> {
    let (node, id) = node_and_key(&request)?;
    let queue = shipments(&node);
    let outcome = node.transact(async move |t| {
        if t.get("orders", &id).await?.is_some() {
            return Ok("duplicate");
        }
        t.put("orders", &id, "accepted");
        t.add(&queue, id)?;
        Ok::<_, libring::Error>("accepted")
    });
    Ok(outcome.await?)
}

/// A job can run twice, but it is counted once, because the transaction also completes the job.
async fn ship(node: Node, job: Job) -> Result<(), JobError> {
    tokio::time::sleep(EXTERNAL_CALL).await;
    let transaction = node.transaction();
    transaction.put("orders", job.data, "shipped");
    transaction.increment("totals", "shipped", 1, ..);
    transaction.ack(&job.token);
    Ok(transaction.commit().await?)
}

/// Writes a report. Reports are expensive, so the whole cluster writes one at a time.
async fn report(request: Incoming) -> Result<String, HandlerError> {
    let (node, name) = node_and_key(&request)?;
    let lease = node.lock("reports").exclusive().await?;
    let shipped = node.partition("totals").get("shipped").await?;
    let shipped = shipped.map_or("0".into(), |found| found.value);
    let text = format!("{} shipped", str::from_utf8(&shipped)?);
    tokio::time::sleep(EXTERNAL_CALL).await;

    // The commit fails if the lease was lost, so a paused member cannot overwrite a newer report.
    let transaction = node.transaction();
    transaction.put("reports", name, text.clone());
    transaction.release(&lease);
    transaction.commit().await?;
    Ok(text)
}

/// A handler takes the node from its request, because a captured clone would keep the node open.
fn node_and_key(request: &Incoming) -> Result<(Node, Bytes), HandlerError> {
    let node = request.node().ok_or_else(|| HandlerError::new(503, "the member is closing"))?;
    let key = request.key().ok_or_else(|| HandlerError::new(400, "the request needs a key"))?;
    Ok((node, key.clone()))
}

fn shipments(node: &Node) -> Queue {
    node.queue("shipments")
}

const NAMES: [&str; 3] = ["a", "b", "c"];
const GRACE_PERIOD: Duration = Duration::from_secs(10);
/// Stands in for the latency of another system, such as a carrier's API.
const EXTERNAL_CALL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::rc::Rc;

    use libring::simulation::{Sim, Simulation};
    use tokio::sync::Notify;
    use tokio::time::sleep;

    use super::*;

    #[test]
    fn each_order_ships_once_under_faults() {
        Simulation::new().seeds(3).tick(Duration::from_millis(10)).run(async |sim| {
            let node = start(&sim).await?;
            let orders = async {
                // Each order is sent at least twice.
                for id in (0..10).chain(0..10) {
                    while node.request(id.to_string(), Request::new("order")).await.is_err() {
                        sleep(Duration::from_secs(1)).await;
                    }
                    sleep(Duration::from_secs(1)).await;
                }
            };
            tokio::join!(orders, sim.chaos(Duration::from_secs(20)));

            shipments(&node).wait_until_done(Duration::from_secs(600)).await?;
            assert_eq!(node.request("all", Request::new("report")).await?.body, "10 shipped");
            Ok::<_, Box<dyn Error>>(())
        });
    }

    #[test]
    fn reports_run_one_at_a_time() {
        Simulation::new().run(async |sim| {
            let node = start(&sim).await?;
            let report =
                async |name| node.request(name, Request::new("report")).await.map(|_| sim.now());
            let (monday, tuesday) = tokio::try_join!(report("monday"), report("tuesday"))?;
            assert!(monday.abs_diff(tuesday) > EXTERNAL_CALL / 2);
            Ok::<_, Box<dyn Error>>(())
        });
    }

    #[test]
    fn a_shutdown_finishes_the_running_job() {
        Simulation::new().run(async |sim| {
            let shutdown = Rc::new(Notify::new());
            let signal = Rc::clone(&shutdown);
            sim.host("a", move || {
                let signal = Rc::clone(&signal);
                serve(member("a", ADDRESSES), async move { signal.notified().await })
            });
            // The other members have no worker that could take over the job.
            for name in ["b", "c"] {
                sim.host(name, move || async move {
                    let _node = Node::open(member(name, ADDRESSES)).await.expect("valid options");
                    pending::<()>().await;
                });
            }
            let node = Node::open(client(ADDRESSES)).await?;
            let queue = shipments(&node);
            queue.add("17".into()).await?;
            while queue.status().await?.is_none_or(|status| status.counts.running == 0) {
                sleep(EXTERNAL_CALL / 10).await;
            }
            sleep(EXTERNAL_CALL / 10).await;

            shutdown.notify_one();
            queue.wait_until_done(GRACE_PERIOD).await?;
            let order = node.partition("orders").get("17").await?.ok_or("not shipped")?;
            assert_eq!(order.value, "shipped");
            Ok::<_, Box<dyn Error>>(())
        });
    }

    /// Starts three members, each under a supervisor, and returns a client.
    async fn start(sim: &Sim) -> Result<Node, libring::OpenError> {
        for name in NAMES {
            sim.host(name, move || async move {
                while let Err(error) = serve(member(name, ADDRESSES), pending()).await {
                    println!("{name} restarts: {error}");
                    sleep(Duration::from_secs(1)).await;
                }
            });
        }
        Node::open(client(ADDRESSES)).await
    }

    const ADDRESSES: [&str; 3] = ["a:7411", "b:7411", "c:7411"];
}
