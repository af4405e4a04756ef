//! `bench backup`: `ring backup` and `ring restore` compared with `cp`, and writes during a backup.
//!
//! Three member processes are filled with values of 16 KiB, as in `bench move`. Each shard has one
//! replica, so that the data, the backup and its copy fit on the disk. `cp` copies the backup and
//! syncs the copy. Each command begins with none of its input in the page cache.
//!
//! Not measured: a network, and small values, which cost more CPU time per byte.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::runtime::Runtime;
use tokio::time::sleep;

use crate::cluster::{self, Servers};
use crate::moving::{Load, come_to_rest, connect, fill, mark};
use crate::process::{Directory, Server};
use crate::report::{Columns, Section, float, show};

/// The measurements of one command.
#[derive(Debug, serde::Serialize)]
struct Timed {
    name: &'static str,
    seconds: f64,
    /// Peak memory in KiB: `own` for the command's process, and `member` for a member.
    own: u64,
    member: u64,
}

/// Runs the benchmark with `bytes` of values.
pub(crate) fn run(ring: &Path, data: &Path, bytes: u64) -> Result<Section, String> {
    let dir = Directory::new(data, "backup")?;
    let mut servers = cluster::ring::start(ring, dir.path())?;
    let [file, copy, new] =
        ["file", "copy", "new"].map(|name| dir.path().join(name).display().to_string());
    let (ring, address) = (ring.display().to_string(), servers.addresses[0].clone());
    Runtime::new().map_err(|e| e.to_string())?.block_on(async {
        let client = connect(&mut servers).await?;
        let timed = async |name, words: &[&str]| timed(name, words, dir.path(), &servers).await;
        timed("replicas", &[&ring, "--connect", &address, "replicas", "1"]).await?;
        fill(&client, bytes).await?;
        come_to_rest(&servers).await;
        let backup = [&ring, "--connect", &address, "backup", &file];
        let mut rows = vec![timed("backup", &backup).await?];
        let cp = r#"cp --reflink=never "$0" "$1" && sync "$1""#;
        rows.insert(0, timed("cp", &["sh", "-c", cp, &file, &copy]).await?);
        fs::remove_file(&copy).map_err(|e| e.to_string())?;
        rows.push(timed("restore", &[&ring, "restore", &file, "--data", &new]).await?);
        for (name, shards) in [("restore --shards 64", "64"), ("restore --shards 4", "4")] {
            fs::remove_dir_all(&new).map_err(|e| e.to_string())?;
            let restore = [&ring, "restore", &file, "--data", &new, "--shards", shards];
            rows.push(timed(name, &restore).await?);
        }
        fs::remove_dir_all(&new)
            .and_then(|()| fs::remove_file(&file))
            .map_err(|e| e.to_string())?;

        let (load, mut rates) = (Load::start(&client, CALLERS), Vec::new());
        sleep(WARM_UP).await;
        let alone = &["sleep", "10"][..];
        for (name, words) in [("writes", alone), ("writes and backup", &backup), ("writes", alone)]
        {
            let before = mark(&servers);
            rows.push(timed(name, words).await?);
            rates.push(load.rates(before, mark(&servers))?.per_second);
        }
        load.stop().await;
        Ok(section(bytes, &rows, &rates))
    })
}

async fn timed(
    name: &'static str,
    words: &[&str],
    dir: &Path,
    servers: &Servers,
) -> Result<Timed, String> {
    uncache(dir).map_err(|e| e.to_string())?;
    let (words, began) = (Vec::from_iter(words.iter().map(ToString::to_string)), Instant::now());
    let (mut command, mut own, mut member) = (Server::spawn("command", &words, dir)?, 0, 0);
    while !command.has_succeeded()? {
        own = command.memory().rss.max(own);
        member = servers.servers.iter().map(|server| server.memory().rss).fold(member, u64::max);
        sleep(LOOK_EVERY).await;
    }
    Ok(Timed { name, seconds: began.elapsed().as_secs_f64(), own, member })
}

/// Drops the files below a directory from the page cache.
pub(crate) fn uncache(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            uncache(&path)?;
        } else if let Ok(file) = File::open(path) {
            crate::machine::evict(&file)?;
        }
    }
    Ok(())
}

fn section(bytes: u64, rows: &[Timed], rates: &[f64]) -> Section {
    let mut table = Columns::new(&[
        "what",
        "seconds",
        "MiB/s",
        "rate / cp",
        "command's peak MiB",
        "member's peak MiB",
    ]);
    for Timed { name, seconds, own, member } in rows {
        let copied =
            [*seconds, float(bytes >> 20) / seconds, rows[0].seconds / seconds, float(own >> 10)];
        let copied = copied.map(|figure| if *name == "writes" { "-".into() } else { show(figure) });
        table.rows.push([&[name.to_string()][..], &copied, &[show(float(member >> 10))]].concat());
    }
    let [before, meanwhile, after] = [0, 1, 2].map(|at| show(rates[at]));
    let share = show(rates[1] * 2.0 / (rates[0] + rates[2]));
    let of_cp = |name| {
        let row = rows.iter().find(|row| row.name == name).expect("the row exists");
        show(rows[0].seconds / row.seconds)
    };
    Section {
        name: "backup".into(),
        title: "backup and restore, compared with cp".into(),
        about: vec![format!(
            "Three processes on one disk hold {} MiB in values of 16 KiB, one replica of each shard. \
             One round; no input is cached, and all output is synced.",
            bytes >> 20
        )],
        tables: vec![table],
        notes: vec![
            format!(
                "{CALLERS} callers made {before} puts per second before the backup, {meanwhile} \
                 during it and {after} after it. The rate during the backup is {share} of the \
                 mean of the other two."
            ),
            format!(
                "A backup yields to writes: it reaches {} of cp's rate on the idle cluster and {} \
                 under this load. cp ran without the load.",
                of_cp("backup"),
                of_cp("writes and backup")
            ),
        ],
        figures: json!({ "bytes": bytes, "commands": rows, "puts_a_second": rates }),
    }
}

const CALLERS: usize = 64;
const WARM_UP: Duration = Duration::from_secs(3);
const LOOK_EVERY: Duration = Duration::from_millis(200);
