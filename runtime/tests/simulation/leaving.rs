//! Members in memory that leave on close.

use std::time::Duration;

use libring::diagnostics::Standing;
use libring::simulation::Sim;
use libring::{Data, Node, Options};
use tokio::time::sleep;

use super::quick;
use crate::common::hosts::seconds;
use crate::common::log_capture::LogCapture;

const LIMIT: Duration = seconds(40);
/// More than a close takes if it does not wait for the limit.
const SOON: Duration = seconds(8);

struct Member {
    host: String,
    node: Node,
    log: LogCapture,
}

impl Member {
    /// Starts the member `m{number}`, which joins through `seed`.
    async fn start(sim: &Sim, number: usize, seed: Option<&Self>, weight: u16) -> Self {
        let host = format!("m{number}");
        let log = LogCapture::default();
        let logger = Some(log.dispatch());
        let options = Options { logger, weight, ..Self::options(number, seed) };
        let node = sim.on(&host, Node::open(options)).await.unwrap();
        node.leave_on_close(LIMIT);
        Self { host, node, log }
    }

    fn options(number: usize, seed: Option<&Self>) -> Options {
        Options {
            name: format!("m{number}"),
            listen: Some(format!("m{number}:7000")),
            join: seed.iter().map(|seed| format!("{}:7000", seed.host)).collect(),
            data: Data::Memory,
            shards: 4,
            ..Options::default()
        }
    }

    /// Returns the time that the close has taken.
    async fn close(&self, sim: &Sim) -> Duration {
        let begun = sim.now();
        sim.on(&self.host, self.node.clone().close()).await.unwrap();
        sim.now() - begun
    }

    fn warnings(&self) -> String {
        self.log.lines("closing ").concat()
    }
}

async fn cluster(sim: &Sim, count: usize) -> Vec<Member> {
    let mut members = Vec::new();
    for number in 0..count {
        let member = Member::start(sim, number, members.last(), 1).await;
        members.push(member);
    }
    sleep(seconds(5)).await;
    members
}

#[test]
fn all_members_are_replaced_twice_without_loss() {
    quick().seeds(4).run(async |sim| {
        let count = if sim.seed() % 2 == 1 { 1 } else { 3 };
        let mut members = cluster(&sim, count).await;
        for (turn, number) in (1..).zip(count..3 * count) {
            let new = Member::start(&sim, number, members.last(), 1).await;
            members.push(new);
            sleep(Duration::from_millis(100 + sim.random() % 1000)).await;

            let old = members.remove(0);
            assert!(old.close(&sim).await < LIMIT);
            assert_eq!(old.warnings(), "");

            for name in 0..16 {
                let partition = members[0].node.partition(&format!("p{name}"));
                assert_eq!(partition.increment("turns", 1).await.unwrap(), turn);
            }
        }
        sleep(seconds(1)).await;
        assert_eq!(members[0].node.members().len(), count);
    });
}

#[test]
fn members_that_all_close_do_not_wait_for_the_limit() {
    quick().seeds(4).run(async |sim| {
        let all = cluster(&sim, 3).await;
        let (a, b, c) = tokio::join!(all[0].close(&sim), all[1].close(&sim), all[2].close(&sim));
        assert!(a.max(b).max(c) < SOON, "{a:?}, {b:?}, {c:?}");
    });
}

#[test]
fn the_last_storing_member_closes_at_once() {
    quick().run(async |sim| {
        let last = Member::start(&sim, 0, None, 1).await;
        let _empty = Member::start(&sim, 1, Some(&last), 0).await;
        sleep(seconds(3)).await;
        assert!(last.close(&sim).await < SOON);
        assert_eq!(last.warnings(), "");
    });
}

#[test]
fn a_successor_that_has_closed_is_not_awaited() {
    quick().seeds(3).run(async |sim| {
        let members = cluster(&sim, 2).await;
        members[1].node.leave_on_close(Duration::ZERO);
        let (time, _) = tokio::join!(members[0].close(&sim), async {
            sleep(Duration::from_millis(10)).await;
            members[1].close(&sim).await
        });
        assert!(time < SOON, "{time:?}");
    });
}

#[test]
fn a_refused_leave_ends_at_the_limit_and_is_never_forced() {
    quick().run(async |sim| {
        let members = cluster(&sim, 3).await;
        sim.crash("m2");
        sleep(seconds(3)).await;

        let time = members[0].close(&sim).await;
        assert!((LIMIT..LIMIT + SOON).contains(&time), "{time:?}");
        assert!(members[0].warnings().contains("did not move within 40s"));
        let standings: Vec<_> = members[1].node.members().iter().map(|it| it.standing).collect();
        assert_eq!(standings, [Standing::Active; 3]);
    });
}

#[test]
fn a_refused_leave_is_repeated() {
    quick().run(async |sim| {
        let members = cluster(&sim, 3).await;
        sim.pause("m2", seconds(25));
        sleep(seconds(20)).await;
        assert!(members[0].close(&sim).await < LIMIT);
        assert_eq!(members[0].warnings(), "");
    });
}

#[test]
fn no_registration_revives_a_member_that_has_left() {
    quick().seeds(3).run(async |sim| {
        let first = Member::start(&sim, 0, None, 1).await;
        for (number, delay) in (1..).zip([0, 10, 100, 300]) {
            let joiner = Member::start(&sim, number, Some(&first), 1).await;
            sleep(Duration::from_millis(delay)).await;
            assert!(joiner.close(&sim).await < SOON);
            sleep(seconds(1)).await;
            assert_eq!(first.node.members().len(), 1, "closed after {delay} ms");
        }

        let slow = Member::start(&sim, 9, Some(&first), 1).await;
        sim.on(&slow.host, slow.node.leave()).await.unwrap();
        sleep(seconds(2)).await;
        assert_eq!(first.node.members().len(), 1);
        assert!(slow.close(&sim).await < SOON);
    });
}

#[test]
fn a_dropped_member_does_not_leave() {
    quick().run(async |sim| {
        let mut members = cluster(&sim, 3).await;
        members.truncate(2);
        sleep(SOON).await;
        assert_eq!(members[0].node.members().len(), 3);
    });
}

#[test]
fn a_limit_of_zero_keeps_a_member_registered() {
    quick().run(async |sim| {
        let members = cluster(&sim, 4).await;
        members[0].node.leave_on_close(Duration::ZERO);
        assert!(members[0].close(&sim).await < SOON);
        sleep(seconds(1)).await;
        assert_eq!(members[1].node.members().len(), 4);
    });
}

#[test]
fn by_default_only_a_member_in_memory_leaves() {
    for (data, remaining) in [(Data::Memory, 1), (Data::Dir("data".into()), 2)] {
        quick().run(async |sim| {
            let first = Member::start(&sim, 0, None, 1).await;
            let second = Options { data: data.clone(), ..Member::options(1, Some(&first)) };
            let second = sim.on("m1", Node::open(second)).await.unwrap();
            sleep(seconds(3)).await;

            sim.on("m1", second.close()).await.unwrap();

            sleep(seconds(1)).await;
            assert_eq!(first.node.members().len(), remaining, "{data:?}");
        });
    }
}

#[test]
fn a_leave_that_cannot_end_fits_into_ten_seconds_by_default() {
    quick().run(async |sim| {
        let members = cluster(&sim, 2).await;
        let third = sim.on("m2", Node::open(Member::options(2, members.last()))).await.unwrap();
        sleep(seconds(3)).await;
        sim.crash("m1");
        sleep(seconds(3)).await;

        let begun = sim.now();
        sim.on("m2", third.close()).await.unwrap();
        let time = sim.now() - begun;
        assert!((seconds(8)..seconds(10)).contains(&time), "{time:?}");
    });
}
