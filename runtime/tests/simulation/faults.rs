//! What an application sees of each fault.

use std::cell::Cell;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use libring::simulation::Sim;
use libring::{Data, JobOptions, MemberId, Node, OpenError, Options};
use tokio::time::{sleep, timeout};

use super::{Outcome, client, client_options, quick, seconds, small};

/// Starts the host `a`, which holds the lock `door` with a lease of 10 s. Returns another client.
async fn lock_on_a_host(sim: &Sim) -> Node {
    let join = sim.cluster_with(3, &small());
    let node = client(&join).await;
    sim.host("a", move || {
        let join = join.clone();
        async move {
            let node = client(&join).await;
            let _lease = node.lock("door").exclusive().await.unwrap();
            pending::<()>().await;
        }
    });
    sleep(seconds(2)).await;
    assert!(node.lock("door").try_exclusive().await.unwrap().is_none());
    node
}

/// The time until the lock `door` is free.
async fn time_to_lock(sim: &Sim, node: &Node) -> Result<Duration, libring::Error> {
    let begun = sim.now();
    node.lock("door").with_wait(seconds(30)).exclusive().await?.release().await?;
    Ok(sim.now() - begun)
}

#[test]
fn a_holder_that_is_stopped_or_cut_off_releases_nothing() {
    let faults: [fn(&Sim); 4] = [
        |sim| sim.crash("a"),
        |sim| sim.power_cut("a"),
        |sim| sim.pause("a", seconds(60)),
        |sim| sim.partition_one_way(&["a"], &["m1", "m2", "m3"]),
    ];
    for fault in faults {
        quick().run(async |sim| {
            let node = lock_on_a_host(&sim).await;
            fault(&sim);
            let time = time_to_lock(&sim, &node).await.unwrap();
            assert!((seconds(6)..seconds(12)).contains(&time), "{time:?}");
        });
    }
}

#[test]
fn a_stalled_application_gets_no_turn_while_its_node_renews() {
    quick().run(async |sim| {
        let turns = Rc::new(Cell::new(0));
        let counted = Rc::clone(&turns);
        sim.host("b", move || {
            let turns = Rc::clone(&counted);
            async move {
                while turns.replace(turns.get() + 1) < u32::MAX {
                    sleep(seconds(1)).await;
                }
            }
        });
        let node = lock_on_a_host(&sim).await;
        sim.zone("apps", ["a", "b"]);
        sim.stall("apps", seconds(60));
        let before = turns.get();
        assert!(time_to_lock(&sim, &node).await.is_err());
        assert_eq!(turns.get(), before);
        sleep(seconds(40)).await;
        assert!(turns.get() > before);
    });
}

#[test]
fn acknowledged_writes_survive_a_power_cut_of_all_members() {
    quick().run(async |sim| -> Outcome {
        let fruit = client(&sim.cluster_with(3, &small())).await.partition("fruit");
        for round in 0..5 {
            assert_eq!(fruit.increment("apples", 1).await?, round + 1);
            for member in ["m1", "m2", "m3"] {
                sim.power_cut(member);
                sim.restart(member);
            }
            sleep(seconds(15)).await;
        }
        Ok(())
    });
}

#[test]
fn a_node_on_another_host_suffers_its_partition_until_it_heals() {
    quick().run(async |sim| -> Outcome {
        let join = sim.cluster_with(3, &small());
        let fruit = sim.on("a", client(&join)).await.partition("fruit");
        sim.partition(&["a"], &["m1", "m2", "m3"]);
        assert!(fruit.get("apple").await.is_err());
        sim.heal();
        fruit.with_deadline(seconds(30)).put("apple", "red").await?;
        sim.crash("a");
        assert!(fruit.get("apple").await.is_err());
        Ok(())
    });
}

#[test]
fn members_take_their_zones_from_their_hosts() {
    quick().run(async |sim| -> Outcome {
        let join = sim.cluster_with(6, &Options { shards: 4, ..small() });
        for (zone, hosts) in [("x", ["m1", "m2"]), ("y", ["m3", "m4"]), ("z", ["m5", "m6"])] {
            sim.zone(zone, hosts);
        }
        let node = client(&join).await;
        sleep(seconds(15)).await;
        sim.power_cut("y");
        sleep(seconds(3)).await;
        for partition in 0..64 {
            node.partition(&partition.to_string()).put("key", "value").await?;
        }
        Ok(())
    });
}

#[test]
fn dropping_chaos_ends_its_faults() {
    quick().run(async |sim| {
        let starts = Rc::new(Cell::new(0));
        let counted = Rc::clone(&starts);
        sim.host("a", move || {
            counted.set(counted.get() + 1);
            pending::<()>()
        });
        assert!(timeout(seconds(100), sim.chaos(seconds(300))).await.is_err());
        sleep(seconds(1)).await;
        let before = starts.get();
        sleep(seconds(200)).await;
        assert!(before > 1 && starts.get() == before);
    });
}

#[test]
fn a_clock_step_moves_one_wall_clock() {
    quick().run(async |sim| {
        sim.on("a", async {}).await;
        sim.step_clock("a", -5000);
        let theirs = sim.on("a", async { sim.wall_clock() }).await;
        assert_eq!(sim.wall_clock().duration_since(theirs).unwrap(), seconds(5));
    });
}

#[test]
fn one_wrong_clock_ends_nothing_and_releases_nothing() {
    const DAY: Duration = Duration::from_secs(86_400);
    for error_ms in [-31_536_000_000, -120_000, 120_000, 172_800_000] {
        quick().seeds(2).run(async |sim| -> Outcome {
            let node = client(&sim.cluster_with(3, &Options { shards: 6, ..small() })).await;
            let names = Vec::from_iter((0..12).map(|number| format!("p{number}")));
            for name in &names {
                node.partition(name).put_with_ttl("ttl", "x", seconds(100)).await?;
                node.partition(name).put_until("date", "x", sim.wall_clock() + DAY).await?;
            }

            sim.crash("m3");
            sim.step_clock("m3", error_ms);
            sim.restart("m3");
            sleep(seconds(20)).await;
            let mut leaders = Vec::new();
            for name in &names {
                leaders.extend(node.partition(name).info().await?.leader);
                let options = JobOptions::new().delay(seconds(100));
                node.queue::<String>(name).add_with(String::new(), options).await?;
            }
            let error_of =
                async |member| node.activity(MemberId(member)).await.unwrap().clock_error_ms;
            assert_eq!((error_of(1).await, error_of(2).await), (None, None));
            assert!(error_of(3).await.is_some_and(|found| found.abs_diff(error_ms) < 1000));
            assert!(leaders.contains(&MemberId(3)), "{leaders:?}");

            sim.step_clock("m3", -error_ms);
            sleep(seconds(1)).await;
            assert_eq!(error_of(3).await, None);
            sim.crash("m3");
            sleep(seconds(5)).await;
            for name in &names {
                let found = node.partition(name).get_many(["ttl", "date"]).await?;
                assert!(found.iter().all(Option::is_some), "{name} has {found:?}");
                let status = node.queue::<String>(name).status().await?.expect("it has a job");
                assert_eq!(status.counts.delayed, 1, "{name}");
            }
            Ok(())
        });
    }
}

#[test]
fn addresses_and_directories_are_taken_and_freed_as_in_production() {
    quick().run(async |sim| -> Outcome {
        for (listen, address) in [
            ("127.0.0.1:7001", "127.0.0.1:7001"),
            ("0.0.0.0:7002", "a:7002"),
            ("unix:/run/ring.sock", "unix:/run/ring.sock"),
        ] {
            let data = Data::Dir(format!("data-{}", listen.len()).into());
            let options =
                Options { listen: Some(listen.into()), data, insecure: true, ..Options::default() };
            let member = sim.on("a", Node::open(options.clone())).await?;
            member.partition("fruit").put("apple", "red").await?;
            let again = sim.on("a", Node::open(options.clone())).await;
            assert!(
                matches!(again, Err(OpenError::InUse { .. } | OpenError::Listen { .. })),
                "{again:?}"
            );
            member.close().await?;
            let _member = sim.on("a", Node::open(options)).await?;
            let options = Options { insecure: true, ..client_options(&[address.into()]) };
            let other = timeout(seconds(10), Node::open(options)).await??;
            assert_eq!(other.partition("fruit").get("apple").await?.unwrap().value, "red");
        }
        Ok(())
    });
}
