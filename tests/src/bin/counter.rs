//! The Rust program of `docs/tutorial-cluster.md`. A test keeps the two equal.

#![expect(clippy::print_stdout, reason = "the reader watches the program's output")]

use axum::{Router, http::StatusCode, routing::post};
use libring::{Data, Job, Node, Options, Secret, WorkerOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, name, listen, port] = &args[..] else {
        return Err("usage: counter NAME ADDRESS HTTP_PORT".into());
    };
    let node = Node::open(Options {
        name: name.clone(),
        listen: Some(listen.clone()),
        data: Data::Dir(format!("data/{name}").into()),
        join: std::env::var("PEERS")?.split(',').map(String::from).collect(),
        expect: Some(3),
        secret: Some(Secret::new(std::env::var("RING_SECRET")?)?),
        ..Options::default()
    })
    .await?;
    let counters = node.partition("counters");
    let greetings = node.queue::<String>("greetings");
    let greet = async |job: Job<String>| {
        println!("hello, visitor {}", job.data);
        Ok(())
    };
    let worker = greetings.work(WorkerOptions::new(), greet).await?;

    let visit = async move || {
        let unavailable = |error| (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n"));
        let count = counters.increment("visits", 1).await.map_err(unavailable)?;
        greetings.add(count.to_string()).await.map_err(unavailable)?;
        Ok::<_, (StatusCode, String)>(format!("{count}\n"))
    };
    node.wait_until_ready().await?;
    let listener = tokio::net::TcpListener::bind(format!("127.0.0.1:{port}")).await?;
    println!("{name} is ready");
    axum::serve(listener, Router::new().route("/", post(visit)))
        .with_graceful_shutdown(async { tokio::signal::ctrl_c().await.expect("a signal handler") })
        .await?;
    worker.stop().await;
    Ok(node.close().await?)
}
