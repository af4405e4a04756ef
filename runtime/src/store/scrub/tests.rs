use std::fs;
use std::sync::mpsc;

use ring_core::store::Store;
use ring_core::wal::{encode_batch, segment_name};

use super::*;
use crate::logger::Logger;
use crate::store::DiskStore;
use crate::store::findings::tests::{Site, add_run, flip, until};
use crate::sys::fd_retry::FdRetry;

/// Starts a process on this day after the Unix epoch.
fn start(site: &Site, day: u64) -> (Tables, Scrub) {
    let tables = site.open();
    let scrub = Scrub::new(Arc::clone(&tables.findings));
    scrub.state.lock().now_ms = Some(day * DAY_MS);
    (tables, scrub)
}

fn run_day(site: &Site, day: u64) -> StoreIntegrity {
    let (tables, scrub) = start(site, day);
    assert!(scrub.step(&tables) <= Duration::from_millis(WEEK_MS));
    tables.findings.health.save();
    scrub.integrity()
}

#[test]
fn a_process_that_restarts_daily_scrubs_weekly_also_after_clock_jumps() {
    let site = Site::new();
    flip(&add_run(&site.open(), 0..9, Some(99)).path, 50);
    let passes = |days: std::ops::RangeInclusive<u64>| -> u64 {
        days.map(|day| run_day(&site, day).scheduled_passes).sum()
    };
    assert_eq!(passes(1000..=1014), 2);
    assert_eq!(passes(9000..=9007), 2);
    assert_eq!(passes(1015..=1022), 1);
    let found = site.open().findings.list();
    assert!(found.len() == 1 && !found[0].is_blocking, "{found:?}");
}

#[test]
fn an_interrupted_pass_resumes_after_its_last_table() {
    let site = Site::new();
    run_day(&site, 1000);
    let (tables, scrub) = start(&site, 1007);
    let paths = [1, 80].map(|keys| Arc::clone(&add_run(&tables, 0..keys, Some(9000)).path));
    std::thread::scope(|scope| {
        // The pass cannot end, because it cannot check the manifest.
        let _held = tables.hold_list();
        scope.spawn(|| scrub.step(&tables));
        until(|| scrub.record(|record| record.pass.as_ref().is_some_and(|ids| ids.start > 1)));
        scrub.stop();
        tables.findings.health.save();
    });
    drop((tables, scrub));

    flip(&paths[0], 50);
    let resumed = run_day(&site, 1008);
    assert_eq!((resumed.scheduled_passes, resumed.found_total), (1, 0));
    assert_eq!(resumed.scrubbed_at_ms, Some(1008 * DAY_MS));
    assert_eq!(run_day(&site, 1015).found_total, 1);
}

#[test]
fn a_weekly_pass_is_throttled_and_can_be_paused() {
    let site = Site::new();
    run_day(&site, 1000);
    let (tables, scrub) = start(&site, 1007);
    add_run(&tables, 0..128, Some(8 << 10));
    scrub.pause(true);
    let (paused, resumed_at) = std::thread::scope(|scope| {
        scope.spawn(|| scrub.step(&tables));
        until(|| scrub.integrity().scrubbed_bytes > 0);
        std::thread::sleep(Duration::from_millis(150));
        let seen = (scrub.integrity(), Instant::now());
        scrub.pause(false);
        seen
    });
    assert!(paused.is_scrubbing && paused.scrubbed_bytes < paused.total_bytes / 2);
    assert!(resumed_at.elapsed() >= Duration::from_millis(90));
}

#[test]
fn a_damaged_manifest_is_rewritten() {
    for name in ["FORMAT", "current", "v1"] {
        let site = Site::new();
        let (tables, scrub) = start(&site, 1000);
        add_run(&tables, 0..9, Some(9));
        flip(&site.store().join(name), 3);
        scrub.request();
        scrub.step(&tables);
        assert_eq!((scrub.integrity().found_total, scrub.integrity().problems), (1, vec![]));
        drop(tables);
        assert_eq!(site.open().present().pairs().unwrap().len(), 9);
    }
}

#[test]
fn a_damaged_marker_of_the_directory_is_rewritten_with_its_format() {
    for format in [8, 9, 11, 12] {
        let site = Site::new();
        let (root, (tables, scrub)) = (site.0.path(), start(&site, 1000));
        tables.note_format(format);
        let (durable, compact) = (Arc::default(), Box::new(|| ()));
        assert!(scrub.wal.set(ScrubbedWal { dir: root.join("log"), durable, compact }).is_ok());
        crate::data_dir::mark_format(root, format).unwrap();
        let (path, sound) = (root.join("LIBRING"), fs::read(root.join("LIBRING")).unwrap());
        flip(&path, 3);
        for _ in 0..2 {
            scrub.request();
            scrub.step(&tables);
        }
        assert_eq!((scrub.integrity().found_total, scrub.integrity().problems), (1, vec![]));
        assert_eq!(fs::read(path).unwrap(), sound);
    }
}

#[test]
fn a_foreign_table_is_reported_but_not_rewritten() {
    let (site, peer) = (Site::new(), Site::new());
    let (tables, scrub) = start(&site, 1000);
    let [own, foreign] = [&tables, &peer.open()].map(|tables| add_run(tables, 0..9, Some(9)));
    fs::copy(&*foreign.path, &*own.path).unwrap();
    scrub.request();
    scrub.step(&tables);
    assert!(scrub.integrity().problems[0].contains("tables/1 cannot be checked"));
    assert!(tables.findings.is_empty());
}

#[test]
fn refills_count_for_a_day_and_survive_a_restart_like_diverged_shards() {
    let site = Site::new();
    let (tables, scrub) = start(&site, 1000);
    [2, 3, 2].into_iter().for_each(|group| scrub.note_refill(GroupId(group)));
    scrub.set_diverged(vec![GroupId(5)]);
    scrub.stop();
    scrub.run(&tables);
    drop(tables);
    assert_eq!(run_day(&site, 1000).recent_refills, [(GroupId(2), 2), (GroupId(3), 1)]);
    let later = run_day(&site, 1001);
    assert_eq!((later.recent_refills, later.diverged), (vec![], vec![GroupId(5)]));
}

#[test]
fn a_requested_pass_ignores_a_pause_and_checks_only_the_durable_wal() {
    let site = Site::new();
    let batch = &crate::wal::tests::batches(&[true])[0];
    let path = site.0.path().join(segment_name(batch.segment));
    let mut bytes = Vec::new();
    encode_batch(batch, &mut bytes);
    fs::write(&path, [&bytes[..], b"a torn batch"].concat()).unwrap();
    let (durable, (sender, compactions)) = (Arc::new(Durable::default()), mpsc::channel());
    durable.set(batch.segment, batch.len);
    let compact = Box::new(move || sender.send(()).unwrap());
    let wal = ScrubbedWal { dir: site.0.path().into(), durable: Arc::clone(&durable), compact };
    let (wake, fd_retry) = (Box::new(|| ()), FdRetry::until(|| true));
    let store =
        DiskStore::open_member(&site.store(), wal, wake, fd_retry, &Logger::new(None)).unwrap();
    let control = store.control();
    control.pause_scrub(true);
    let scrub = || {
        control.scrub();
        until(|| !control.integrity().is_scrubbing);
        (control.integrity().problems, compactions.try_iter().count())
    };
    assert_eq!(scrub(), (vec![], 0));

    flip(&path, batch.len - 1);
    assert_eq!(scrub(), (vec![format!("{} is damaged at byte 0", path.display())], 1));
    durable.remove_below(batch.segment.next());
    assert_eq!((control.integrity().problems, store.damage()), (vec![], None));
    assert_eq!(control.integrity().scheduled_passes, 0);
}
