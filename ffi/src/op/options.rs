//! The options of writes: the expiry of a key, and the headers and due time of a record.

#![expect(unsafe_code, reason = "reads the host's views")]

use libring::{Error, Expiry};
use ring_core::shard::topic::command::Due;
use ring_core::shard::topic::headers::{HEADERS_BYTES_MAX, Headers};

use super::nanos;
use crate::error::Fault;
use crate::header::keys::{RING_KEEP_TTL, ring_write_options_t};
use crate::header::topic::RING_DELAYED;
use crate::header::types::{RING_WHILE_UP, ring_op_t, ring_pair_t};
use crate::sys::raw;

#[derive(Clone, Copy)]
pub(crate) struct WriteOptions<'a>(&'a [ring_write_options_t]);

impl WriteOptions<'_> {
    /// Borrows the options of an operation with `count` changes, steps or records.
    ///
    /// # Safety
    /// The array is readable while the result is used, as is all memory that its elements point to.
    pub(crate) unsafe fn read(op: &ring_op_t, count: usize) -> Result<Self, Fault> {
        let given = op.n_write_options;
        if given > 1 && given != count {
            let text = format!("n_write_options: {given}; it must be 0, 1 or {count}");
            return Err(Fault::invalid(text));
        }
        // SAFETY: the caller guarantees that the array is readable.
        let all = unsafe { raw::array(op.write_options, given, given, "write_options")? };
        for (place, options) in all.iter().enumerate() {
            let unknown = options.flags & !(KEY_FLAGS | RING_DELAYED);
            if unknown != 0 || options.reserved != 0 {
                let text = format!("write_options[{place}]: unknown flags, or `reserved` is not 0");
                return Err(Fault::invalid(text));
            }
        }
        Ok(Self(all))
    }

    /// The expiry of the put or increment at index `place`.
    pub(crate) fn of_put(self, place: usize) -> Result<Expiry, Fault> {
        let Some(options) = self.at(place) else { return Ok(Expiry::Never) };
        if has_record_options(options) {
            return Err(Fault::invalid("write_options: a key has no headers and no due time"));
        }
        match (expiry(options.flags, options.ttl_ns)?, options.at_ms) {
            (expiry, 0) => Ok(expiry),
            (Expiry::Never, at) => Ok(Expiry::At(at)),
            _ => Err(Fault::invalid("at_ms: not with a TTL, RING_WHILE_UP or RING_KEEP_TTL")),
        }
    }

    /// The expiry of a single write, from these options or else from the fields of `op`.
    pub(crate) fn of_single(self, op: &ring_op_t, ttl_ns: i64) -> Result<Expiry, Fault> {
        match (expiry(op.more_flags, ttl_ns)?, self.of_put(0)?) {
            (expiry, Expiry::Never) | (Expiry::Never, expiry) => Ok(expiry),
            _ => Err(Fault::invalid("write_options: not with an expiry in the operation itself")),
        }
    }

    /// The headers and due time of the record at index `place`.
    pub(crate) fn of_record(self, place: usize) -> Result<(Headers, Option<Due>), Fault> {
        let Some(options) = self.at(place) else { return Ok((Headers::default(), None)) };
        if has_key_options(options) {
            return Err(Fault::invalid("write_options: a record has no expiry"));
        }
        let is_delayed = options.delay_ns != 0 || options.flags & RING_DELAYED != 0;
        let due = match (is_delayed, u64::try_from(options.delay_ns), options.at_ms) {
            (false, _, 0) => None,
            (false, _, at) => Some(Due::At(at)),
            (true, Ok(delay), 0) => Some(Due::After(delay.div_ceil(1_000_000))),
            (true, Err(_), _) => return Err(Fault::invalid("delay_ns: must not be negative")),
            (true, Ok(_), _) => return Err(Fault::invalid("at_ms: not together with a delay")),
        };
        // SAFETY: the caller guarantees that the array is readable.
        let pairs = unsafe {
            raw::array(options.headers, options.n_headers, HEADERS_BYTES_MAX, "a record's headers")?
        };
        // SAFETY: the caller guarantees that both views of a header are readable.
        let pairs = pairs.iter().map(|pair| unsafe { read_header(pair) });
        let pairs = pairs.collect::<Result<Vec<(&str, &[u8])>, Fault>>()?;
        Ok((Headers::new(pairs).map_err(Error::Refused)?, due))
    }

    /// Fails if the element at index `place` has options.
    pub(crate) fn check_none(self, place: usize) -> Result<(), Fault> {
        if self
            .at(place)
            .is_some_and(|it| has_key_options(it) || has_record_options(it) || it.at_ms != 0)
        {
            return Err(Fault::invalid(
                "write_options: only a put, an increment, an expire or a record has options",
            ));
        }
        Ok(())
    }

    fn at(&self, place: usize) -> Option<&ring_write_options_t> {
        self.0.get(place).or(self.0.first())
    }
}

/// The value of RING_ARG_MAX_BYTES for a write, if it is given.
#[derive(Clone, Copy)]
pub(crate) struct Budget(Option<u64>);

impl Budget {
    pub(crate) fn new(argument: Option<i64>) -> Result<Self, Fault> {
        match argument {
            Some(..1) => Err(Fault::invalid("RING_ARG_MAX_BYTES: a budget must be at least 1")),
            given => Ok(Self(given.map(i64::unsigned_abs))),
        }
    }

    /// Makes a TTL or a time evictable, and leaves any other expiry as it is.
    pub(crate) fn apply(self, expiry: Expiry) -> Expiry {
        self.0.map_or(expiry, |max_bytes| expiry.evictable(max_bytes))
    }

    /// Like [`Self::apply`], for a step. Its budget is its own, and so must have an effect.
    pub(crate) fn apply_to_step(self, expiry: Expiry) -> Result<Expiry, Fault> {
        if self.0.is_some() && !matches!(expiry, Expiry::After(_) | Expiry::At(_)) {
            return Err(Fault::invalid("RING_ARG_MAX_BYTES: only with a TTL or `at_ms`"));
        }
        Ok(self.apply(expiry))
    }
}

/// # Safety
/// Both views meet the requirements of [`raw::bytes`].
pub(super) unsafe fn read_header<'a>(pair: &ring_pair_t) -> Result<(&'a str, &'a [u8]), Fault> {
    // SAFETY: the caller guarantees that both views are readable.
    unsafe {
        Ok((raw::text(pair.name, "a header's name")?, raw::bytes(pair.value, "a header's value")?))
    }
}

/// Decodes the expiry of a key from its flags and its TTL.
fn expiry(flags: u32, ttl_ns: i64) -> Result<Expiry, Fault> {
    match (flags & KEY_FLAGS, nanos(ttl_ns)) {
        _ if ttl_ns < 0 => Err(Fault::invalid("a TTL must not be negative")),
        (0, None) => Ok(Expiry::Never),
        (0, Some(time)) => Ok(Expiry::After(time)),
        (RING_WHILE_UP, None) => Ok(Expiry::WhileUp),
        (RING_KEEP_TTL, None) => Ok(Expiry::Keep),
        _ => Err(Fault::invalid("a key has at most one of a TTL, RING_WHILE_UP and RING_KEEP_TTL")),
    }
}

fn has_key_options(options: &ring_write_options_t) -> bool {
    options.flags & KEY_FLAGS != 0 || options.ttl_ns != 0
}

fn has_record_options(options: &ring_write_options_t) -> bool {
    options.flags & RING_DELAYED != 0 || options.delay_ns != 0 || options.n_headers != 0
}

/// The flags that select a key's expiry.
pub(crate) const KEY_FLAGS: u32 = RING_WHILE_UP | RING_KEEP_TTL;
