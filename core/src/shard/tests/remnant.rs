//! What a recovery keeps of a damaged replica.

use super::*;
use crate::shard::backup::{DamagedView, LossKind, Remnant};
use crate::shard::key;
use crate::store::{KeyRange, StoreError, View};

/// Rule 5. The hole is in rows that the entry does not read.
#[test]
fn no_entry_is_applied_to_a_replica_with_a_hole() {
    let shard = Shard::with_session();
    let prefix = key::epoch(GROUP, shard.state().epoch);
    let row = key::join(&prefix, &[key::BLOCK, 1]);
    let hole = KeyRange::new(row.clone(), key::next(row));
    let tail = [entry(2, data(0, vec![item(1, 1, 1, &put("k", "v"))]))];
    for (holes, is_applied) in [(vec![], true), (vec![hole], false)] {
        let view = WithHoles { store: shard.worker.store().clone(), holes };
        let mut remnant = Remnant::find(&view, GROUP, None).unwrap().unwrap();
        remnant.settle(&view, &tail, None).unwrap();

        let losses = remnant.losses();
        let is_reported = losses.iter().any(|it| it.kind == LossKind::Keys && it.start == "k");
        assert_eq!(is_reported, !is_applied, "{losses:?}");
    }
}

/// A store whose holes no read meets.
struct WithHoles {
    store: MemoryStore,
    holes: Vec<KeyRange>,
}

impl View for WithHoles {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.store.scan(from, to, reverse, visit)
    }
}

impl DamagedView for WithHoles {
    fn gaps(&self) -> &[KeyRange] {
        &self.holes
    }

    fn holes(&self) -> &[KeyRange] {
        &self.holes
    }
}
