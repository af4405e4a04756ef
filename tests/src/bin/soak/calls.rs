//! The counts and times of the load's calls.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tests::lock;

use crate::output::{note, print, seconds, time_of_day};

/// A shared tally. The first loading of the data and the final checks are not part of it.
#[derive(Clone, Default)]
pub(crate) struct Calls(Arc<Mutex<Tally>>);

#[derive(Default)]
struct Tally {
    kinds: BTreeMap<&'static str, Kind>,
    longest_gap: Duration,
    /// The shard of the longest gap, and when the gap ended.
    gap_place: String,
}

#[derive(Default)]
struct Kind {
    calls: u32,
    slowest: Duration,
    errors: BTreeMap<String, u32>,
}

impl Calls {
    /// Makes a call, and counts it.
    pub(crate) async fn count<T, E: Debug>(
        &self,
        kind: &'static str,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let began = Instant::now();
        let result = call.await;
        let mut tally = lock(&self.0);
        let counts = tally.kinds.entry(kind).or_default();
        counts.calls += 1;
        counts.slowest = counts.slowest.max(began.elapsed());
        if let Err(error) = &result {
            // The fields of an error would make each one a kind of its own.
            let text = format!("{error:?}");
            let variant = text.split(" {").next().unwrap_or_default().trim_end_matches(')');
            let variant = variant.replace('(', ": ");
            let count = counts.errors.entry(variant.clone()).or_default();
            *count += 1;
            if count.is_power_of_two() {
                note(&format!("  {kind} has failed with {variant} ({count} so far)"));
            }
        }
        result
    }

    /// Records the time from a caller's first attempt to write to a shard until its next success.
    pub(crate) fn record_gap(&self, shard: u32, gap: Duration) {
        let mut tally = lock(&self.0);
        if gap > tally.longest_gap {
            tally.longest_gap = gap;
            tally.gap_place = format!("in shard {shard}, until {}", time_of_day());
        }
    }

    pub(crate) fn summary(&self) -> String {
        let tally = lock(&self.0);
        let (calls, failed) = tally.totals();
        format!("{calls} calls, {failed} failed, longest gap {}", seconds(tally.longest_gap))
    }

    pub(crate) fn report(&self) {
        let tally = lock(&self.0);
        print("\ncall                  calls   failed   slowest  errors");
        for (name, kind) in &tally.kinds {
            let errors = kind.errors.iter().map(|(error, count)| format!("{count} {error}"));
            let errors = Vec::from_iter(errors).join(", ");
            let (calls, failed, slowest) = (kind.calls, kind.failed(), seconds(kind.slowest));
            print(format!("{name:<18}{calls:>9}{failed:>9}{slowest:>10}  {errors}").trim_end());
        }
        let (calls, failed) = tally.totals();
        let share = 100.0 * f64::from(calls - failed) / f64::from(calls.max(1));
        print(&format!("{share:.4} % of {calls} calls succeeded (aim: 99.9 %); {failed} failed"));
        let gap = seconds(tally.longest_gap);
        print(&format!("longest gap in service: {gap} {}", tally.gap_place));
    }
}

impl Tally {
    /// The numbers of all calls, and of the failed ones.
    fn totals(&self) -> (u32, u32) {
        let kinds = self.kinds.values();
        (kinds.clone().map(|kind| kind.calls).sum(), kinds.map(Kind::failed).sum())
    }
}

impl Kind {
    fn failed(&self) -> u32 {
        self.errors.values().sum()
    }
}
