//! The Rust calls of `bench/features/run.py`, which describes them:
//! `features DIRECTORY SIZE SECONDS`.

use std::time::{Duration, Instant};

use bytes::Bytes;
use libring::{Data, Error, Node, Options, Queue, Range};

type Problem = Box<dyn std::error::Error>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Problem> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [data, size, seconds] = &arguments[..] else { return Err("expected 3 arguments".into()) };
    let (value, time) = (Bytes::from(vec![b'x'; size.parse()?]), seconds.parse()?);
    let time = Duration::from_secs_f64(time);
    let options = Options { data: Data::Dir(data.into()), shared: true, ..Options::default() };
    let node = Node::open(options).await?;
    let (stored, written) = (node.partition(&format!("stored-{size}")), node.partition("written"));
    let keys: Vec<Bytes> = (0..KEYS).map(|number| format!("k{number}").into()).collect();
    let key = |number: usize| keys[number % KEYS].clone();
    let (lock, topic) = (node.lock("lock"), node.topic("topic"));
    let queue: Queue<Bytes> = node.queue("queue");

    measure("get, a hit", time, async |n| stored.get(key(n)).await).await?;
    measure("get, a miss", time, async |n| stored.get(format!("absent{n}")).await).await?;
    measure("get_many of 20", time, async |_| stored.get_many(keys.clone()).await).await?;
    measure("scan of 20", time, async |_| {
        let mut scan = stored.scan(Range::prefix("k"));
        while scan.next().await?.is_some() {}
        Ok(())
    })
    .await?;
    measure("put", time, async |n| written.put(key(n), value.clone()).await).await?;
    measure("increment", time, async |_| written.increment("count", 1).await).await?;
    measure("transaction", time, async |n| {
        let transaction = node.transaction();
        transaction.get("written", key(n)).await?;
        transaction.put("written", key(n), value.clone());
        transaction.commit().await
    })
    .await?;
    measure("lock and release", time, async |_| lock.exclusive().await?.release().await).await?;
    measure("commit of a record", time, async |_| topic.commit(value.clone()).await).await?;
    measure("add of a job", time, async |_| queue.add(value.clone()).await).await?;
    Ok(node.close().await?)
}

#[expect(clippy::print_stdout, reason = "the result of a benchmark is what it prints")]
async fn measure<T>(
    name: &str,
    time: Duration,
    call: impl AsyncFn(usize) -> Result<T, Error>,
) -> Result<(), Problem> {
    let mut number = 0;
    // The first third is a warm-up.
    for (time, is_measured) in [(time / 2, false), (time, true)] {
        let (began, first) = (Instant::now(), number);
        while began.elapsed() < time {
            for _ in 0..KEYS {
                call(number).await?;
                number += 1;
            }
        }
        if is_measured {
            let each = began.elapsed().as_secs_f64() / f64::from(u32::try_from(number - first)?);
            println!("{name}\t{}", each * 1e6);
        }
    }
    Ok(())
}

const KEYS: usize = 20;
