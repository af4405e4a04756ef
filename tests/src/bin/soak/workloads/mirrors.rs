//! One client writes a partition, and another mirrors it. A write sets the keys `a` and `b` and one
//! of four slots to its number, and deletes the other slots, so a mixed state is evident.

use std::cell::Cell;

use libring::{Bytes, Change, Item, Mirror, Node, Partition, Range, Revision};
use ring_core::rng::Rng;

use super::{number, retry};
use crate::Checked;
use crate::calls::Calls;

pub(super) struct Mirrors {
    calls: Calls,
    written: Partition,
    mirrored: Partition,
    /// Stays open for the whole run.
    mirror: Mirror,
    last_number: Cell<i64>,
    /// The revision and the number of the last acknowledged write.
    acknowledged: Cell<(Revision, i64)>,
    /// The revision that `mirror` has shown last.
    shown: Cell<Revision>,
}

impl Mirrors {
    pub(super) async fn open(writer: &Node, reader: &Node, calls: &Calls) -> Checked<Self> {
        let (written, mirrored) = (writer.partition(PARTITION), reader.partition(PARTITION));
        let revision = retry("the first write", async || written.batch(changes(0)).await).await?;
        let mirror =
            retry("opening a mirror", async || mirrored.mirror(Range::all()).await).await?;
        Ok(Self {
            calls: calls.clone(),
            written,
            mirrored,
            mirror,
            last_number: Cell::new(0),
            acknowledged: Cell::new((revision, 0)),
            shown: Cell::new(revision),
        })
    }

    /// Writes the next state. Now and then it also refreshes the mirror, which must then have it.
    pub(super) async fn write(&self, rng: &mut Rng) -> Checked {
        if self.write_next().await
            && rng.chance(1, 4)
            && self.calls.count("refresh mirror", self.mirror.refresh()).await.is_ok()
        {
            self.check(&self.mirror, self.acknowledged.get().0)?;
        }
        Ok(())
    }

    pub(super) fn read(&self) -> Checked {
        self.check(&self.mirror, self.shown.get()).map(|revision| self.shown.set(revision))
    }

    /// A new mirror must have every write that was acknowledged before it was opened.
    pub(super) async fn open_another(&self) -> Checked {
        let (least, _) = self.acknowledged.get();
        match self.calls.count("open mirror", self.mirrored.mirror(Range::all())).await {
            Ok(mirror) => self.check(&mirror, least).map(drop),
            Err(_) => Ok(()),
        }
    }

    /// Waits until the mirror has the last acknowledged write, without a refresh.
    pub(super) async fn check_end(&self) -> Checked {
        let (last, _) = self.acknowledged.get();
        self.read()?;
        retry("the mirror does not converge", async || self.check(&self.mirror, last)).await?;
        Ok(())
    }

    /// Returns whether the write was acknowledged.
    async fn write_next(&self) -> bool {
        self.last_number.update(|number| number + 1);
        let number = self.last_number.get();
        let result = self.calls.count("mirrored write", self.written.batch(changes(number))).await;
        result.map(|revision| self.acknowledged.set((revision, number))).is_ok()
    }

    /// Requires the state after one write, at `least` or later. Returns that write's revision.
    fn check(&self, mirror: &Mirror, least: Revision) -> Checked<Revision> {
        let items = mirror.scan(Range::all()).map_err(|e| format!("a mirror has ended: {e}"))?;
        let items: Vec<Item> = items.collect();
        let first = items.first().ok_or("a mirror is empty")?;
        let (revision, number) = (first.revision, number(Some(&first.value)));
        let expected = changes(number).into_iter();
        let expected = expected.filter_map(|change| Some((change.key, change.value?, revision)));
        let found = items.iter().map(|item| (item.key.clone(), item.value.clone(), item.revision));
        let (last_revision, last_number) = self.acknowledged.get();
        if !found.eq(expected) || (revision == last_revision && number != last_number) {
            return Err(format!("a mirror shows a state that was never committed: {items:?}"));
        }
        if revision < least {
            return Err(format!("a mirror shows revision {revision}, but must have {least}"));
        }
        Ok(revision)
    }
}

/// The changes of a write, in the order of their keys.
fn changes(number: i64) -> Vec<Change<Bytes>> {
    let slots = (0..SLOTS).map(|slot| (format!("slot-{slot}"), slot == number % SLOTS));
    let keys = ["a", "b"].map(|key| (String::from(key), true)).into_iter().chain(slots);
    let value = |is_set: bool| is_set.then(|| number.to_string().into());
    keys.map(|(key, is_set)| Change { key: key.into(), value: value(is_set) }).collect()
}

const PARTITION: &str = "mirrored";
const SLOTS: i64 = 4;
