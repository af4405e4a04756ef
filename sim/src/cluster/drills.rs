//! Carries out the drills of a plan, on rows that they write themselves.
//!
//! - COMPARE: a comparison reports exactly the replica that has diverged, and only that member
//!   reports the defect. After its refill, all replicas match.
//! - COPY: while every replica is unreadable, none is given up, even on request, and the shard
//!   accepts writes. Once one is readable again, it is not given up either, and refills the others.
//!
//! After each drill, every replica must have the acknowledged value of every row.

use bytes::Bytes;
use ring_core::call::{Action, Consistency};
use ring_core::ids::GroupId;
use ring_core::store::Store;
use ring_core::wire::health::Defect;

use super::{Cluster, SETTLE_MAX, Stuck, broken, secs};
use crate::coverage::CoveragePoint;
use crate::oracle::model::ring::shard_of;
use crate::plan::{Drill, RowEdit};
use crate::world::call::{Ask, Ended};
use crate::world::net::nanos;

/// The shard of a drill.
struct Site {
    shard: GroupId,
    partition: String,
    /// The machines of its voters.
    voters: Vec<usize>,
}

impl Cluster {
    /// Runs the drills. One needs three running voters, or no replica could be outvoted.
    pub(crate) async fn drill(&mut self) -> Result<(), Stuck> {
        let mut filled = None;
        for drill in self.plan.drills.clone() {
            let site = self.site(drill.shard());
            let is_up = |m: &usize| self.sim.machines[*m].inbox.is_up();
            if site.voters.len() < 3 || !site.voters.iter().all(is_up) {
                continue;
            }
            if filled.replace(site.shard) != Some(site.shard) {
                for row in 0..Drill::ROWS {
                    self.put_row(&site, row).await?;
                }
                self.rows_stored(&site).await?;
            }
            match drill {
                Drill::Diverge { voter, row, edit, .. } => {
                    self.diverge(&site, site.voter(voter), row, edit).await?;
                }
                Drill::SpoilAll { voter, stride, is_read, .. } => {
                    self.spoil_all(&site, site.voter(voter), stride, is_read).await?;
                }
            }
            self.rows_stored(&site).await?;
        }
        if filled.is_some() { self.verified().await } else { Ok(()) }
    }

    async fn diverge(&self, site: &Site, m: usize, row: usize, edit: RowEdit) -> Result<(), Stuck> {
        self.edit_row(site, m, row, edit);
        let found = self.compared_fully(site.shard).await?;
        let victim = self.sim.oracle(|oracle| oracle.id_of(m));
        if found.differing != [victim] || found.kinds != ["keys"] {
            return self.fail("COMPARE", format!("{edit:?} of row {row} on {victim}: {found:?}"));
        }
        let is_reported =
            |it: &usize| self.defect(*it, site.shard) == (*it == m).then_some(Defect::Diverged);
        let what = format!("only {victim} reports its divergence");
        self.reached(&what, || site.voters.iter().all(is_reported)).await?;

        // The member refuses the request while it has no source, as during an election.
        let refills = self.repairs(m + 1).refills;
        self.reached(&format!("{victim} is refilled"), || {
            let record = self.repairs(m + 1);
            if record.refills == refills && record.damaged.is_empty() {
                self.refill(m + 1, site.shard);
            }
            record.refills > refills
        })
        .await?;
        self.repaired(SETTLE_MAX).await?;
        self.sim.tracker(|tracker| tracker.reach(CoveragePoint::DivergenceFound));
        Ok(())
    }

    fn edit_row(&self, site: &Site, m: usize, row: usize, edit: RowEdit) {
        self.sim.oracle(|oracle| oracle.expect_divergence());
        self.sim.note(m, format!("diverges in {}: {edit:?} of row {row}", site.shard));
        let store = &self.sim.machines[m].store;
        let key = self.row_of(m + 1, &site.partition, &key_of(row)).from;
        let mut value = store.row(&key).expect("every voter has stored the rows").to_vec();
        match edit {
            RowEdit::Lose => store.set_row(&key, None),
            RowEdit::Add => store.set_row(&[&key[..], b"+"].concat(), Some(value.into())),
            RowEdit::Change => {
                *value.last_mut().expect("no value is empty") ^= 1;
                store.set_row(&key, Some(value.into()));
            }
        }
    }

    async fn spoil_all(
        &mut self,
        site: &Site,
        spared: usize,
        stride: usize,
        is_read: bool,
    ) -> Result<(), Stuck> {
        let key_on = |place: usize| key_of(place * stride % Drill::ROWS);
        let refills: Vec<usize> = site.voters.iter().map(|m| self.repairs(m + 1).refills).collect();
        for (place, &m) in site.voters.iter().enumerate() {
            self.damage_key(m + 1, &site.partition, &key_on(place));
            self.sim.machines[m].store.scrub();
        }
        // A member may trust a source until the report of its damage arrives.
        let timeout = nanos(self.plan.timers.election_max);
        self.pass(self.sim.now() + timeout).await.map_err(broken)?;
        for (place, &m) in site.voters.iter().enumerate().filter(|_| is_read) {
            let get = Action::Get { key: key_on(place).into(), consistency: Consistency::Local };
            self.call_at(site, m, get).await;
        }
        self.pass(self.sim.now() + 3 * timeout).await.map_err(broken)?;
        site.voters.iter().for_each(|m| self.refill(m + 1, site.shard));
        self.pass(self.sim.now() + timeout).await.map_err(broken)?;
        let check_kept = |is_checked: &dyn Fn(usize) -> bool| {
            let mut voters = site.voters.iter().zip(&refills).filter(|(m, _)| is_checked(**m));
            voters.try_for_each(|(&m, &before)| self.check_kept(site, m, before))
        };
        check_kept(&|_| true)?;
        self.put_row(site, Drill::ROWS).await?;

        self.sim.machines[spared].store.clear_bad_ranges();
        self.refill(spared + 1, site.shard);
        let repaired = self.repaired(SETTLE_MAX).await;
        check_kept(&|m| m == spared)?;
        self.sim.tracker(|tracker| tracker.reach(CoveragePoint::NoSoundCopy));
        repaired
    }

    /// Checks that a replica was not given up since its member had this number of `refills`.
    fn check_kept(&self, site: &Site, m: usize, refills: usize) -> Result<(), Stuck> {
        let holes = self.sim.machines[m].store.damage().unwrap_or_default().holes;
        if holes.is_empty() && self.repairs(m + 1).refills == refills {
            return Ok(());
        }
        self.fail("COPY", format!("n{} gave up {} without a sound source", m + 1, site.shard))
    }

    fn site(&self, shard: GroupId) -> Site {
        let mut names = (0..u32::MAX).map(|number| format!("drill{number}"));
        let partition = names.find(|name| shard_of(name.as_bytes(), self.plan.shards) == shard);
        let partition = partition.expect("each shard has names");
        Site { shard, partition, voters: self.voters(shard) }
    }

    /// A lowered limit on sessions can leave the outcome unknown, so the put may be repeated.
    async fn put_row(&self, site: &Site, row: usize) -> Result<(), Stuck> {
        let end = self.sim.now() + nanos(secs(10));
        loop {
            let put = Action::Put { key: key_of(row).into(), value: value_of(row) };
            match self.call_at(site, site.voter(row), put).await {
                Ended::Answered(Ok(_)) => return Ok(()),
                ended @ (Ended::Answered(Err(_)) | Ended::Refused(_) | Ended::Lost { .. }) => {
                    self.poll(end, || format!("a drill cannot write: {ended:?}")).await?;
                }
            }
        }
    }

    async fn call_at(&self, site: &Site, m: usize, action: Action) -> Ended {
        let ask = Ask { timeout: secs(2), partition: site.partition.clone(), action };
        self.sim.machines[m].inbox.call(ask).await
    }

    async fn rows_stored(&self, site: &Site) -> Result<(), Stuck> {
        let has_rows = |m: &usize| {
            (0..Drill::ROWS).all(|row| {
                let key = self.row_of(m + 1, &site.partition, &key_of(row)).from;
                self.sim.machines[*m].store.row(&key).is_some_and(|it| it.ends_with(&value_of(row)))
            })
        };
        self.reached("every voter has every row", || site.voters.iter().all(has_rows)).await
    }

    async fn reached(&self, what: &str, holds: impl Fn() -> bool) -> Result<(), Stuck> {
        let end = self.sim.now() + nanos(SETTLE_MAX);
        while !holds() {
            self.poll(end, || format!("a drill has waited in vain until {what}")).await?;
        }
        Ok(())
    }

    fn defect(&self, m: usize, shard: GroupId) -> Option<Defect> {
        self.repairs(m + 1).defects.get(&shard).copied()
    }

    fn fail(&self, check: &'static str, problem: String) -> Result<(), Stuck> {
        self.sim.oracle(|oracle| oracle.fail(check, problem.clone()));
        Err(Stuck(problem))
    }
}

impl Site {
    fn voter(&self, number: usize) -> usize {
        self.voters[number % self.voters.len()]
    }
}

/// The keys sort as their numbers do.
fn key_of(row: usize) -> String {
    format!("{row:02}")
}

fn value_of(row: usize) -> Bytes {
    format!("drill {row}").into()
}
