//! Exports: simulations.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::cell::RefCell;
use std::thread::{self, ThreadId};
use std::time::Duration;

use libring::Options;
use libring::simulation::embedding::{Fault as Injected, Run, SCENARIO, Series, Settings};
use ring_core::ids::len_usize;

use super::options::read_options;
use crate::error::Fault;
use crate::header::simulation::{
    RING_FAULT_CHAOS, RING_FAULT_CRASH, RING_FAULT_EXIT, RING_FAULT_HEAL, RING_FAULT_ONE_WAY,
    RING_FAULT_PARTITION, RING_FAULT_PAUSE, RING_FAULT_POWER_CUT, RING_FAULT_RESTART,
    RING_FAULT_STALL, RING_FAULT_STEP_CLOCK, ring_fault_t, ring_host_t, ring_sim_options_t,
};
use crate::header::status::{self, ring_status_t};
use crate::header::types::{RING_CLIENT, RING_MEMORY, ring_bytes_t, ring_error_t, ring_options_t};
use crate::node::opening::read_keys;
use crate::op::nanos;
use crate::sys::{guard, raw};

/// Simulated hosts with virtual time and faults. A simulation belongs to the thread that opened it,
/// and so do the nodes that are started in it. No function of it may be called in a callback, and
/// each can return RING_INVALID, RING_FORKED and RING_MISUSE. ring_sim_message() explains a
/// failure.
pub struct ring_sim_t {
    forks: u32,
    thread: ThreadId,
    series: RefCell<Series>,
    /// The text that was last lent to the program.
    text: RefCell<String>,
}

impl ring_sim_t {
    fn run(&self) -> Result<Run, Fault> {
        let none = || Fault::new(status::RING_MISUSE, "no run is in progress");
        self.series.borrow().run().cloned().ok_or_else(none)
    }

    fn lend(&self, text: String) -> ring_bytes_t {
        self.text.replace(text);
        ring_bytes_t::lend(self.text.borrow().as_bytes())
    }
}

/// Runs the body of an exported function, and keeps the text of its failure.
///
/// # Safety
/// `sim` is NULL, or came from ring_sim_open() or ring_sim_open_series() and was not freed.
unsafe fn on_sim<T>(
    sim: *const ring_sim_t,
    otherwise: impl FnOnce(ring_status_t) -> T,
    body: impl FnOnce(&ring_sim_t) -> Result<T, Fault>,
) -> T {
    let checked = || {
        guard::outside_callbacks()?;
        raw::check_pointer(sim, "ring_sim_t")?;
        // SAFETY: not NULL; the caller guarantees a valid handle. Its cells are used only on its
        // own thread.
        let sim = unsafe { &*sim };
        guard::same_process(sim.forks)?;
        if sim.thread != thread::current().id() {
            return Err(Fault::new(status::RING_MISUSE, "another thread owns the simulation"));
        }
        Ok(sim)
    };
    match checked() {
        Ok(sim) => guard::run_or(
            |fault| {
                sim.lend(fault.text.into_owned());
                otherwise(fault.code)
            },
            || body(sim),
        ),
        Err(fault) => otherwise(fault.code),
    }
}

/// Like [`on_sim`], for a function on the run in progress that returns a status.
///
/// # Safety
/// As for [`on_sim`].
unsafe fn on_run(
    sim: *const ring_sim_t,
    body: impl FnOnce(Run) -> Result<(), Fault>,
) -> ring_status_t {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, |code| code, |sim| body(sim.run()?).map(|()| status::RING_OK)) }
}

/// # Safety
/// As for [`raw::write`] and [`raw::write_error`].
unsafe fn open(
    out: *mut *mut ring_sim_t,
    err: *mut ring_error_t,
    series: impl FnOnce() -> Result<Series, Fault>,
) -> ring_status_t {
    let open = || {
        guard::outside_callbacks()?;
        guard::begin();
        raw::check_pointer(out, "out")?;
        let series = RefCell::new(guard::without_signals(series)?);
        let (forks, thread) = (guard::forks(), thread::current().id());
        let sim = Box::new(ring_sim_t { forks, thread, series, text: RefCell::default() });
        // SAFETY: `out` is not NULL, and the caller guarantees that it is writable.
        unsafe { raw::write(out, Box::into_raw(sim), "out") }
    };
    guard::run(err, |_| {}, open)
}

/// Begins one run of a simulation on this thread. The current host is "scenario", which has no
/// faults. Start nodes with ring_node_start(): a call that would block fails the run.
/// Ownership: the caller owns *out and frees it with ring_sim_free().
/// Threads: any; does not block.
/// Returns: RING_OK, RING_INVALID (this thread already runs a simulation).
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_open(
    seed: u64,
    out: *mut *mut ring_sim_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let single = || {
        let series = Series::single(seed).map_err(Fault::invalid)?;
        series.run().map(|run| run.enter(SCENARIO)).transpose().map_err(Fault::invalid)?;
        Ok(series)
    };
    // SAFETY: the caller passes writable pointers or NULL.
    unsafe { open(out, err, single) }
}

/// Like ring_sim_open(), for several seeds, with a check of determinism and a report. Repeat the
/// scenario while ring_sim_next() returns RING_AGAIN.
/// Ownership: as for ring_sim_open(). `o` is copied.
/// Threads: any; does not block.
/// Returns: RING_OK, RING_INVALID.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_open_series(
    o: *const ring_sim_options_t,
    out: *mut *mut ring_sim_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    let series = || {
        // SAFETY: the caller's struct is readable for its `size`.
        let o = unsafe { raw::read(o, "ring_sim_options_t")? };
        let text = |view, what, default: String| {
            // SAFETY: the caller passes a readable view.
            let text = unsafe { raw::text(view, what)? };
            Ok::<_, Fault>(if text.is_empty() { default } else { text.to_owned() })
        };
        let default = Settings::default();
        let settings = Settings {
            seed: Some(o.seed).filter(|seed| *seed != 0),
            seeds: o.seeds.max(1).into(),
            start_ms: if o.start_ms == 0 { default.start_ms } else { o.start_ms },
            limit: nanos(o.limit_ns).unwrap_or(default.limit),
            command: text(o.command, "command", default.command)?,
            causes: text(o.causes, "causes", default.causes)?,
        };
        Series::new(settings).map_err(Fault::invalid)
    };
    // SAFETY: the caller passes writable pointers or NULL.
    unsafe { open(out, err, series) }
}

/// Ends the run in progress, if there is one, and begins the next. The first seed runs twice, and
/// so does one that fails.
/// Ownership: none. *seed receives the seed of the new run, or of the failure; `seed` may be NULL.
/// Threads: the simulation's.
/// Returns: RING_AGAIN (a run has begun), RING_OK (all seeds have passed), RING_HALTED (one has
/// failed: ring_sim_message() has the report).
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_next(sim: *mut ring_sim_t, seed: *mut u64) -> ring_status_t {
    // SAFETY: the caller passes a writable pointer or NULL.
    let report = |number| unsafe { raw::offer(seed, number) };
    let next = |sim: &ring_sim_t| match sim.series.borrow_mut().next_run() {
        Ok(None) => Ok(status::RING_OK),
        Ok(Some(run)) => {
            report(run.seed());
            run.enter(SCENARIO).map(|()| status::RING_AGAIN).map_err(Fault::invalid)
        }
        Err(error) => {
            report(error.seed);
            Err(Fault::new(status::RING_HALTED, error.report))
        }
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, |code| code, next) }
}

/// Ends all processes of the run in progress. Nothing that the program does afterwards affects it.
/// Ownership: the program still frees its nodes and queues.
/// Threads: the simulation's.
/// Returns: nothing.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_end(sim: *mut ring_sim_t) {
    let end = |sim: &ring_sim_t| {
        sim.series.borrow_mut().end_run();
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, drop, end) }
}

/// Ends a simulation, and returns its thread to the real world.
/// Ownership: `sim` must not be used afterwards. NULL is ignored. The program still frees its nodes
/// and queues, before or after this call.
/// Threads: the simulation's; does nothing on others.
/// Returns: nothing.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_free(sim: *mut ring_sim_t) {
    // SAFETY: the caller passes a valid handle or NULL.
    if unsafe { on_sim(sim, |_| false, |_| Ok(true)) } {
        // SAFETY: from `Box::into_raw` in `open`; the caller passes ownership.
        let sim = unsafe { Box::from_raw(sim) };
        guard::run_or(drop, || {
            drop(sim);
            Ok(())
        });
    }
}

/// Returns the text of the last failure of a function on this simulation.
/// Ownership: the text is valid until the next call on the simulation.
/// Threads: the simulation's.
/// Returns: the text.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_message(sim: *mut ring_sim_t) -> ring_bytes_t {
    let lend = |sim: &ring_sim_t| Ok(ring_bytes_t::lend(sim.text.borrow().as_bytes()));
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, |_| ring_bytes_t::lend(&[]), lend) }
}

/// Starts `count` members on the hosts "m1", "m2" and so on, at the addresses "m1:7000" and so on.
/// The library restarts them with their hosts. `o` may be NULL; its name, members, directory, zone
/// and log are not used.
/// Ownership: `o` is copied.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_cluster(
    sim: *mut ring_sim_t,
    count: u32,
    o: *const ring_options_t,
) -> ring_status_t {
    let cluster = |run: Run| {
        let mut options = Options::default();
        if !o.is_null() {
            // SAFETY: the caller's struct is readable for its `size`.
            let mut o = unsafe { raw::read(o, "ring_options_t")? };
            let has_files = o.flags & (RING_MEMORY | RING_CLIENT) == 0;
            o.data_dir = ring_bytes_t::lend(if has_files { b"ring-data" } else { b"" });
            let keys_dir;
            // SAFETY: each view is static, or is the caller's and readable.
            (options, keys_dir) = unsafe { read_options(&o)? };
            read_keys(&mut options, keys_dir)?;
        }
        run.cluster(len_usize(count.into()), &options).map(drop).map_err(Fault::invalid)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_run(sim, cluster) }
}

/// Adds a host whose program the caller starts and drops as ring_sim_changed() reports.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_host(sim: *mut ring_sim_t, name: ring_bytes_t) -> ring_status_t {
    // SAFETY: the caller passes a readable view, and a valid handle or NULL.
    unsafe {
        on_run(sim, |run| run.add_application(raw::text(name, "name")?).map_err(Fault::invalid))
    }
}

/// Puts a host into a zone. A member of ring_sim_cluster() has that zone when it next starts.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_zone(
    sim: *mut ring_sim_t,
    zone: ring_bytes_t,
    host: ring_bytes_t,
) -> ring_status_t {
    let set = |run: Run| {
        // SAFETY: the caller passes readable views.
        let (zone, host) = unsafe { (raw::text(zone, "zone")?, raw::text(host, "host")?) };
        run.set_zone(host, zone).map_err(Fault::invalid)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_run(sim, set) }
}

/// Makes a host the current one: the nodes started from here on belong to it. A new name adds a
/// host, which is switched on whenever it is entered. With an empty name, the thread is in the real
/// world until the next call.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_enter(sim: *mut ring_sim_t, host: ring_bytes_t) -> ring_status_t {
    // SAFETY: the caller passes a readable view.
    let enter = |run: Run| match unsafe { raw::text(host, "host")? } {
        "" => {
            run.leave();
            Ok(())
        }
        host => run.enter(host).map_err(Fault::invalid),
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_run(sim, enter) }
}

/// Runs the nodes until the virtual time `until_ns`. Returns earlier once a completion queue has
/// got its first event, or ring_sim_changed() has something to report. The clock counts whole
/// milliseconds. The callbacks of queues and logs run inside this call. Several short calls make
/// the same run as one long call, and let the program handle signals between them.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: the virtual time in nanoseconds, or RING_HALTED if the run has failed.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_run(sim: *mut ring_sim_t, until_ns: i64) -> i64 {
    let advance = |sim: &ring_sim_t| {
        let run = sim.run()?;
        run.advance(nanos(until_ns).unwrap_or_default());
        match run.failure() {
            Some(text) => Err(Fault::new(status::RING_HALTED, text)),
            None => Ok(to_nanos(run.now())),
        }
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, i64::from, advance) }
}

/// Applies a fault. After a crash the calls on the host's nodes fail, and the program frees them.
/// Ownership: `fault` is copied.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_fault(
    sim: *mut ring_sim_t,
    fault: *const ring_fault_t,
) -> ring_status_t {
    let inject = |run: Run| {
        // SAFETY: the caller's struct is readable for its `size`.
        let fault = unsafe { raw::read(fault, "ring_fault_t")? };
        // SAFETY: the caller passes readable views.
        let (host, others) =
            unsafe { (raw::text(fault.host, "host")?, raw::text(fault.others, "others")?) };
        let [left, right] = [host, others].map(|names| Vec::from_iter(names.split_whitespace()));
        let time = u64::try_from(fault.time_ns).map(Duration::from_nanos);
        let time = || time.map_err(|_| Fault::invalid("time_ns: must not be negative"));
        let fault = match fault.kind {
            RING_FAULT_CRASH => Injected::Crash(host),
            RING_FAULT_POWER_CUT => Injected::PowerCut(host),
            RING_FAULT_RESTART => Injected::Restart(host),
            RING_FAULT_EXIT => Injected::Exit(host),
            RING_FAULT_PAUSE => Injected::Pause(host, time()?),
            RING_FAULT_STALL => Injected::Stall(host, time()?),
            RING_FAULT_STEP_CLOCK => Injected::StepClock(host, fault.time_ns / 1_000_000),
            RING_FAULT_PARTITION => Injected::Partition(&left, &right),
            RING_FAULT_ONE_WAY => Injected::OneWayPartition(&left, &right),
            RING_FAULT_HEAL => Injected::Heal,
            RING_FAULT_CHAOS => Injected::Chaos(time()?),
            kind => return Err(Fault::invalid(format!("kind: {kind} is no RING_FAULT_*"))),
        };
        run.inject(fault).map_err(Fault::invalid)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_run(sim, inject) }
}

/// Makes a successful write of a host's nodes end with RING_OUTCOME_UNKNOWN, with a probability
/// from 0 to 1. `host` is a host, a zone or "scenario". The fault outlasts restarts, and 0 ends it.
/// It affects writes of keys, records and jobs, also in transactions, but no lease, claim or ack of
/// a worker. RING_FAULT_CHAOS neither begins nor ends it.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_lose_responses(
    sim: *mut ring_sim_t,
    host: ring_bytes_t,
    probability: f64,
) -> ring_status_t {
    let lose = |run: Run| {
        // SAFETY: the caller passes a readable view.
        let host = unsafe { raw::text(host, "host")? };
        run.lose_responses(host, probability).map_err(Fault::invalid)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_run(sim, lose) }
}

/// Reports a host of ring_sim_host() that was added, stopped, restarted, paused or resumed. Call it
/// until it reports none: ring_sim_run() returns at once while one is waiting.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: RING_OK, RING_NOT_FOUND (no host has changed).
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_changed(
    sim: *mut ring_sim_t,
    out: *mut ring_host_t,
) -> ring_status_t {
    let next = |sim: &ring_sim_t| {
        raw::check_pointer(out, "out")?;
        let Some(host) = sim.run()?.next_change() else { return Ok(status::RING_NOT_FOUND) };
        let state = ring_host_t {
            name: sim.lend(host.name),
            life: host.life,
            is_running: host.is_running.into(),
            resumes_ns: to_nanos(host.resumes),
        };
        // SAFETY: the caller passes a writable pointer or NULL.
        unsafe { raw::write(out, state, "out") }.map(|()| status::RING_OK)
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, |code| code, next) }
}

/// Adds a text to the digest and to the timeline.
/// Ownership: the text is copied.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_note(sim: *mut ring_sim_t, text: ring_bytes_t) -> ring_status_t {
    // SAFETY: the caller passes a readable view, and a valid handle or NULL.
    unsafe { on_run(sim, |run| raw::text(text, "text").map(|text| run.note(text))) }
}

/// Fails the run on the current host. Only the first failure counts.
/// Ownership: the text is copied.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_fail(sim: *mut ring_sim_t, text: ring_bytes_t) -> ring_status_t {
    let fail = |run: Run| {
        // SAFETY: the caller passes a readable view.
        run.fail(String::from_utf8_lossy(unsafe { raw::bytes(text, "text")? }).into_owned());
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_run(sim, fail) }
}

/// Adds lines to the report of a run that has failed at its limit of virtual time, such as the
/// place where the scenario waits. It does nothing in any other run.
/// Ownership: the text is copied.
/// Threads: the simulation's.
/// Returns: RING_OK.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_explain_limit(
    sim: *mut ring_sim_t,
    text: ring_bytes_t,
) -> ring_status_t {
    let explain = |run: Run| {
        // SAFETY: the caller passes a readable view.
        run.explain_limit(&String::from_utf8_lossy(unsafe { raw::bytes(text, "text")? }));
        Ok(())
    };
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_run(sim, explain) }
}

/// Draws a number from the seed.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: the number; 0 without a run.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_random(sim: *mut ring_sim_t) -> u64 {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, |_| 0, |sim| Ok(sim.run()?.random())) }
}

/// Reads the wall clock of the current host.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: milliseconds since 1970; 0 without a run.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_wall_ms(sim: *mut ring_sim_t) -> u64 {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, |_| 0, |sim| Ok(sim.run()?.wall_ms())) }
}

/// Reads the wall clock of any host. Unlike ring_sim_enter(), it does not change the digest. A new
/// name adds no host, and has the clock of "scenario".
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: milliseconds since 1970; 0 without a run.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_host_wall_ms(sim: *mut ring_sim_t, host: ring_bytes_t) -> u64 {
    // SAFETY: the caller passes a readable view, and a valid handle or NULL.
    unsafe { on_sim(sim, |_| 0, |sim| Ok(sim.run()?.host_wall_ms(raw::text(host, "host")?))) }
}

/// Returns a hash of the run's turns, packets, faults and notes so far. It is equal in all runs of
/// a seed that send the same keys and values, for one version of the library and of the program.
/// Ownership: none.
/// Threads: the simulation's.
/// Returns: the hash; 0 without a run.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_digest(sim: *mut ring_sim_t) -> u64 {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, |_| 0, |sim| Ok(sim.run()?.digest())) }
}

/// Returns the timeline of a run of ring_sim_open() so far, as an HTML page.
/// Ownership: the text is valid until the next call on the simulation.
/// Threads: the simulation's.
/// Returns: the page; empty without a run.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_sim_timeline(sim: *mut ring_sim_t) -> ring_bytes_t {
    // SAFETY: the caller passes a valid handle or NULL.
    unsafe { on_sim(sim, |_| ring_bytes_t::lend(&[]), |sim| Ok(sim.lend(sim.run()?.timeline()))) }
}

fn to_nanos(time: Duration) -> i64 {
    i64::try_from(time.as_nanos()).unwrap_or(i64::MAX)
}
