//! Reads `ring_options_t`.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::ffi::c_void;
use std::path::PathBuf;

use libring::{Data, Detector, OpenError, Options, Secret, Timers};
use ring_core::ConfigError;
use ring_core::ids::len_usize;

use super::cq::{self, ring_cq_t};
use super::node::ring_node_t;
use crate::error::Fault;
use crate::header::types::{
    RING_CLIENT, RING_HOLD, RING_INSECURE, RING_KEEP_ADMITTED, RING_MEMORY, RING_NO_GOSSIP,
    RING_NO_REPLACE_IF_DAMAGED, RING_PREVIOUS_FORMAT, RING_REFUSAL_CAUSES, RING_REPLACE_IF_DAMAGED,
    RING_SHARED_MEMBER, RING_SINGLE_CONNECTION, RING_START_ALONE, RING_ZERO_WEIGHT, ring_bytes_t,
    ring_options_t, ring_pair_t,
};
use crate::node::logger::{Free, Log, LogFn};
use crate::node::opening::Request;
use crate::node::transport::Opening;
use crate::op::nanos;
use crate::sys::{guard, raw};

/// Reads the arguments of an open. Dropping the `Log` calls `log_free`.
///
/// # Safety
/// `o` and its views are readable, and its transport and `events` are NULL or valid handles.
pub(super) unsafe fn read_request(
    o: *const ring_options_t,
    events: *mut ring_cq_t,
    out: *mut *mut ring_node_t,
) -> Result<(Request, Option<Opening>, Log), Fault> {
    guard::outside_callbacks()?;
    guard::begin();
    // SAFETY: the caller's struct is readable for its `size`.
    let o = unsafe { raw::read(o, "ring_options_t")? };
    let log = HostLog::of(&o);
    raw::check_pointer(out, "out")?;
    // SAFETY: the caller passes readable views.
    let (mut options, keys_dir) = unsafe { read_options(&o)? };
    options.logger = log.dispatch(o.log_level)?;
    // SAFETY: the caller passes a valid handle or NULL.
    let events = (!events.is_null()).then(|| unsafe { cq::queue(events) }.cloned()).transpose()?;
    // SAFETY: the caller passes a valid handle or NULL.
    let attached = unsafe { crate::export::transport::attach(o.transport, &mut options)? };
    options.open_timeout = nanos(o.open_timeout_ns);
    let leave_limit = nanos(o.leave_on_close_ns).unwrap_or_default();
    options.leave_on_close = (o.leave_on_close_ns != 0).then_some(leave_limit);
    options.shared = o.flags & RING_SHARED_MEMBER != 0;
    options.replace_if_damaged =
        (o.flags & REPLACE_FLAGS != 0).then_some(o.flags & RING_REPLACE_IF_DAMAGED != 0);
    let keeps_admitted = o.flags & RING_KEEP_ADMITTED != 0;
    let has_causes = o.flags & RING_REFUSAL_CAUSES != 0;
    let has_previous_format = o.flags & RING_PREVIOUS_FORMAT != 0;
    let starts_alone = o.flags & RING_START_ALONE != 0;
    let request = Request {
        options,
        keys_dir,
        keeps_admitted,
        has_causes,
        has_previous_format,
        starts_alone,
        events,
    };
    Ok((request, attached, log))
}

/// Returns the options and the key directory.
///
/// # Safety
/// Every view in `o` meets the requirements of [`raw::bytes`].
pub(super) unsafe fn read_options(o: &ring_options_t) -> Result<(Options, Option<String>), Fault> {
    let known = RING_CLIENT | RING_MEMORY | RING_INSECURE | RING_NO_GOSSIP | RING_HOLD;
    let known = known | RING_SINGLE_CONNECTION | RING_ZERO_WEIGHT | RING_PREVIOUS_FORMAT;
    let known = known | RING_KEEP_ADMITTED | RING_REFUSAL_CAUSES | RING_SHARED_MEMBER;
    let unknown = o.flags & !(known | RING_START_ALONE | REPLACE_FLAGS);
    if unknown != 0 {
        return Err(Fault::invalid(format!("ring_options_t: unknown flags {unknown:#x}")));
    }
    if o.flags & REPLACE_FLAGS == REPLACE_FLAGS {
        let text = "set at most one of RING_REPLACE_IF_DAMAGED and RING_NO_REPLACE_IF_DAMAGED";
        return Err(Fault::invalid(text));
    }
    if [o.reserved, o.reserved2, o.reserved3, o.reserved4] != [0; 4] {
        return Err(Fault::invalid("ring_options_t: reserved: 0"));
    }
    let expect = u16::try_from(o.expect)
        .map_err(|_| Fault::invalid(format!("expect: {}; at most 65,535", o.expect)))?;
    // SAFETY: it reads only the caller's views, which are readable.
    let text = |view, what| unsafe { raw::text(view, what) }.map(str::to_owned);
    let given = |text: String| Some(text).filter(|text| !text.is_empty());
    let defaults = Options::default();
    let client = o.flags & RING_CLIENT != 0;
    let data = read_data(o.flags, text(o.data_dir, "data_dir")?)?;
    let weight = match u16::try_from(o.weight) {
        Ok(0) if o.flags & RING_ZERO_WEIGHT == 0 => defaults.weight,
        Ok(weight) => weight,
        Err(_) => return Err(Fault::invalid(format!("weight: {}; at most 65,535", o.weight))),
    };
    let keys_dir = given(text(o.keys_dir, "keys_dir")?);
    let mut limits = defaults.limits.clone();
    if o.max_inflight != 0 {
        limits.calls = len_usize(u64::from(o.max_inflight));
        limits.requests = limits.calls;
    }
    let mut options = Options {
        timers: timers(o)?,
        detector: detector(o),
        name: given(text(o.name, "name")?).unwrap_or(defaults.name),
        cluster: given(text(o.cluster, "cluster")?).unwrap_or(defaults.cluster),
        client,
        // SAFETY: the caller passes a readable array of readable views.
        members: unsafe { read_members(o.members, o.n_members)? },
        // SAFETY: the caller passes a readable array of readable views.
        join: unsafe { read_texts(o.join, o.n_join, "join")? },
        listen: given(text(o.listen, "listen")?),
        advertise: given(text(o.advertise, "advertise")?),
        weight,
        zone: given(text(o.zone, "zone")?),
        // A library thread loads the keys.
        keys: None,
        // SAFETY: the caller guarantees that the views are readable.
        secret: unsafe { read_secrets(o)? },
        data,
        // SAFETY: the caller passes a readable array of readable views.
        tags: unsafe { read_tags(o.tags, o.n_tags)? },
        expect: Some(expect).filter(|expect| *expect != 0),
        metrics: given(text(o.metrics, "metrics")?),
        gossip: o.flags & RING_NO_GOSSIP == 0,
        single_connection: o.flags & RING_SINGLE_CONNECTION != 0,
        hold_requests: o.flags & RING_HOLD != 0,
        transport: None,
        // `ring_node_open` sets the logger afterwards.
        logger: None,
        insecure: o.flags & RING_INSECURE != 0,
        shards: o.shards,
        replication: if o.replication == 0 { defaults.replication } else { o.replication },
        limits,
        deadline: nanos(o.timeout_ns).unwrap_or(defaults.deadline),
        ..Options::default()
    };
    // SAFETY: the caller passes a readable array of readable views.
    unsafe { crate::export::limits::read(o.limits, o.n_limits, &mut options)? };
    Ok((options, keys_dir))
}

/// Decides where a node keeps its data. Flags of operations have the values of RING_MEMORY and
/// RING_CLIENT, so a contradiction may come from one of those.
fn read_data(flags: u32, dir: String) -> Result<Data, Fault> {
    let is_plain_client = flags & (RING_CLIENT | RING_SHARED_MEMBER) == RING_CLIENT;
    let stores_nothing = flags & RING_MEMORY != 0 || is_plain_client;
    if dir.is_empty() {
        let missing = || Fault::invalid("data_dir: empty; name a directory, or set RING_MEMORY");
        return stores_nothing.then_some(Data::Memory).ok_or_else(missing);
    }
    if flags & RING_MEMORY != 0 {
        return Err(Fault::invalid(
            "data_dir: conflicts with RING_MEMORY: remove one. RING_SHARED, a flag of locks, has \
             the same value; to share a member, set RING_SHARED_MEMBER",
        ));
    }
    if is_plain_client {
        return Err(Fault::invalid(
            "data_dir: conflicts with RING_CLIENT, which stores nothing: remove one. \
             RING_EXCLUSIVE and RING_REPLACE have the same value, and are no flags of a node",
        ));
    }
    Ok(Data::Dir(PathBuf::from(dir)))
}

/// Reads the shared secret, and the one that is also accepted.
///
/// # Safety
/// Both views meet the requirements of [`raw::bytes`].
unsafe fn read_secrets(o: &ring_options_t) -> Result<Option<Secret>, Fault> {
    // SAFETY: the caller guarantees that the view is readable.
    let secret = unsafe { read_secret(o.secret, "secret")? };
    // An empty variable ends a rotation. Ignoring it is safe, unlike ignoring an empty main secret.
    if o.accept_secret.len == 0 {
        return Ok(secret);
    }
    // SAFETY: the caller guarantees that the view is readable.
    let accepted = unsafe { read_secret(o.accept_secret, "accept_secret")? };
    match (secret, accepted) {
        (Some(secret), Some(accepted)) => Ok(Some(secret.accepting(accepted))),
        (None, Some(_)) => Err(Fault::invalid("accept_secret: also set `secret`, the main secret")),
        (secret, None) => Ok(secret),
    }
}

/// Reads one secret; a NULL view means none. An empty secret is an error, because it usually
/// comes from an unset variable.
///
/// # Safety
/// The view meets the requirements of [`raw::bytes`].
unsafe fn read_secret(view: ring_bytes_t, field: &'static str) -> Result<Option<Secret>, Fault> {
    // SAFETY: the caller guarantees that the view is readable.
    let bytes = unsafe { raw::bytes(view, field)? };
    let secret = (!view.ptr.is_null()).then(|| Secret::new(bytes));
    secret.transpose().map_err(|error| Fault::from(ConfigError { field, ..error }))
}

fn timers(o: &ring_options_t) -> Result<Timers, Fault> {
    let mut timers = Timers::default();
    if let Some(replace_after) = nanos(o.replace_after_ns) {
        timers.replace_after = replace_after;
    }
    if o.election_timeout_ns < 0 {
        let problem = format!("{} is negative; 0 selects the default", o.election_timeout_ns);
        return Err(OpenError::Config(ConfigError { field: "election_timeout", problem }).into());
    }
    if let Some(timeout) = nanos(o.election_timeout_ns) {
        timers.set_election_timeout(timeout).map_err(OpenError::Config)?;
    }
    Ok(timers)
}

fn detector(o: &ring_options_t) -> Detector {
    let defaults = Detector::default();
    let interval = nanos(o.probe_interval_ns).unwrap_or(defaults.probe_interval);
    let or = |given: u32, default| if given == 0 { default } else { given };
    Detector {
        sync_interval: nanos(o.sync_interval_ns).unwrap_or(defaults.sync_interval),
        suspicion_min: or(o.suspicion_min, defaults.suspicion_min),
        suspicion_max: or(o.suspicion_max, defaults.suspicion_max),
        ..Detector::paced(interval, nanos(o.probe_timeout_ns))
    }
}

/// # Safety
/// The views and the bytes they point to are readable.
pub(crate) unsafe fn read_texts(
    first: *const ring_bytes_t,
    len: usize,
    what: &'static str,
) -> Result<Vec<String>, Fault> {
    // SAFETY: the caller guarantees that the array is readable.
    let views = unsafe { raw::array(first, len, MEMBERS_MAX, what)? };
    // SAFETY: it reads only the caller's views, which are readable.
    views.iter().map(|view| unsafe { raw::text(*view, what) }.map(str::to_owned)).collect()
}

/// # Safety
/// The views and the bytes they point to are readable.
pub(crate) unsafe fn read_members(
    first: *const ring_bytes_t,
    len: usize,
) -> Result<Vec<(String, String)>, Fault> {
    // SAFETY: the caller passes a readable array of readable views.
    let texts = unsafe { read_texts(first, len, "members")? };
    let pair = |text: String| match text.split_once('=') {
        Some((name, address)) => Ok((name.to_owned(), address.to_owned())),
        None => Err(Fault::invalid(format!("members: \"{text}\" is not name=host:port"))),
    };
    texts.into_iter().map(pair).collect()
}

/// # Safety
/// The tags and the bytes they point to are readable.
unsafe fn read_tags(first: *const ring_pair_t, len: usize) -> Result<Vec<(String, String)>, Fault> {
    // SAFETY: the caller guarantees that the array is readable.
    let pairs = unsafe { raw::array(first, len, TAGS_MAX, "tags")? };
    let tag = |pair: &ring_pair_t| {
        // SAFETY: the caller guarantees that both views are readable.
        let (name, value) =
            unsafe { (raw::text(pair.name, "a tag's name")?, raw::text(pair.value, "a tag")?) };
        Ok((name.to_owned(), value.to_owned()))
    };
    pairs.iter().map(tag).collect()
}

/// The host program's callbacks for log output, and their argument.
#[derive(Clone, Copy)]
struct HostLog {
    log: Option<unsafe extern "C" fn(arg: *mut c_void, level: i32, line: ring_bytes_t)>,
    free: Option<unsafe extern "C" fn(arg: *mut c_void)>,
    arg: *mut c_void,
}

// SAFETY: the header documents that `log` is called from any thread, and `log_free` from the thread
// that frees the node, which may differ from the one that opened it.
unsafe impl Send for HostLog {}
// SAFETY: the header documents that several threads may call `log` at once.
unsafe impl Sync for HostLog {}

impl HostLog {
    fn of(o: &ring_options_t) -> Log {
        let host = Self { log: o.log, free: o.log_free, arg: o.log_arg };
        let write_line = host
            .log
            .map(|_| -> LogFn { Box::new(move |level, line| host.write_line(level, line)) });
        let free = host.free.map(|_| -> Free { Box::new(move || host.free()) });
        Log::new(write_line, free)
    }

    fn write_line(&self, level: i32, line: &str) {
        if let Some(log) = self.log {
            // SAFETY: the host keeps the callback and its argument valid until ring_node_free() or
            // a failing ring_node_open() has returned, and `Log` never calls it after that. The
            // view is valid during the call.
            unsafe { log(self.arg, level, ring_bytes_t::lend(line.as_bytes())) };
        }
    }

    fn free(&self) {
        if let Some(free) = self.free {
            // SAFETY: the host keeps `free` and its argument valid until this call. `Log` makes it
            // once, after the last call of `log`.
            unsafe { free(self.arg) };
        }
    }
}

const REPLACE_FLAGS: u32 = RING_REPLACE_IF_DAMAGED | RING_NO_REPLACE_IF_DAMAGED;
/// A sanity bound on the length of `tags`. Core enforces the actual limit.
const TAGS_MAX: usize = 4096;
/// A sanity bound on the length of `members`, `join` and `dirs`.
const MEMBERS_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use std::mem::MaybeUninit;

    use super::*;

    /// Reads options, and returns the election timers in milliseconds.
    fn election_timers(election_timeout_ns: i64) -> [u128; 3] {
        // SAFETY: the struct is valid for every bit pattern.
        let zeroed: ring_options_t = unsafe { MaybeUninit::zeroed().assume_init() };
        let size = u32::try_from(size_of::<ring_options_t>()).unwrap();
        let given = ring_options_t { size, flags: RING_MEMORY, election_timeout_ns, ..zeroed };
        // SAFETY: `given` has at least `size` bytes.
        let given = unsafe { raw::read(&raw const given, "ring_options_t") }.unwrap();
        // SAFETY: all views are empty.
        let timers = unsafe { read_options(&given) }.unwrap().0.timers;
        [timers.election_min, timers.election_max, timers.heartbeat].map(|time| time.as_millis())
    }

    #[test]
    fn the_election_timeout_sets_the_timers() {
        assert_eq!(election_timers(150_000_000), [150, 300, 30]);
        assert_eq!(election_timers(0), [500, 1000, 100]);
    }

    #[test]
    fn a_negative_election_timeout_is_refused() {
        // SAFETY: the struct is valid for every bit pattern.
        let zeroed: ring_options_t = unsafe { MaybeUninit::zeroed().assume_init() };
        let fault = timers(&ring_options_t { election_timeout_ns: -1, ..zeroed }).unwrap_err();
        assert!(format!("{fault:?}").contains("election_timeout: -1 is negative"), "{fault:?}");
    }
}
