//! Exports: typed operations on a sans-IO member.

use std::any::Any;

use super::clear;
use crate::error::Fault;
use crate::export::sans_io::{Decode, LastEvent, on_core, ring_core_t};
use crate::header::status::{RING_AGAIN, RING_MISUSE, ring_status_t};
use crate::header::types::{ring_error_t, ring_id_t};
use crate::queue::Event;
use crate::sys::raw;
use crate::typed::arena::OwnedResult;
use crate::typed::arguments::{borrow, holder, string, take};
use crate::typed::node_event;
use crate::typed::operation::libring_op_t;
use crate::typed::running::{Progress, Running};
use crate::typed::types::{libring_lease_t, libring_result_t};

impl Decode for Running {
    fn on_event(&mut self, event: &Event) -> Box<dyn Any> {
        Box::new(Self::on_event(self, event))
    }

    fn on_cancelled(&mut self) {
        self.cancel();
    }
}

/// Starts an operation on a sans-IO member. Its events arrive as RING_FX_EVENT with this `tag`, and
/// the last is RING_EV_DONE. None follows a refusal. `id`, for ring_core_cancel(), may be NULL.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_core_submit(
    core: *mut ring_core_t,
    now_ns: u64,
    owned: *mut libring_op_t,
    tag: u64,
    id: *mut ring_id_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL, and ownership of the operation.
    unsafe {
        raw::offer(id, 0);
        raw::offer(err, super::no_error());
        let op = take(owned);
        on_core(core, err, |core| {
            core.machine.advance(now_ns);
            let running = Running::start_sans_io(&mut core.machine, &mut *op?, tag)?;
            raw::offer(id, running.id());
            core.decoders.insert(core.machine.last_op(), Box::new(running));
            Ok(())
        })
    }
}

/// Decodes the event in the last effect of ring_core_next(), once. It must belong to the member or
/// to libring_core_submit(). Returns RING_OK with a result, RING_AGAIN for an event without one,
/// LIBRING_END after many results, or the operation's failure. `out` may be NULL.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_core_result(
    core: *mut ring_core_t,
    out: *mut *mut libring_result_t,
    err: *mut ring_error_t,
) -> ring_status_t {
    // SAFETY: the caller passes valid pointers or NULL.
    unsafe {
        clear(out, err);
        on_core(core, err, |core| {
            let result = result_of(core.last_event.take())?;
            if out.is_null() { Ok(()) } else { raw::write(out, result.into_raw(), "out") }
        })
    }
}

/// Whether a sans-IO member certainly holds the lease at `now_ns`. False for NULL.
// SAFETY: the prefix `libring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn libring_core_lease_held(
    core: *mut ring_core_t,
    now_ns: u64,
    lease: *const libring_lease_t,
) -> bool {
    let mut is_held = false;
    // SAFETY: the caller passes valid pointers or NULL.
    unsafe {
        on_core(core, std::ptr::null_mut(), |core| {
            let lease = borrow(lease, "lease")?;
            let name = string(lease.name, "lease")?;
            core.machine.advance(now_ns);
            let token = Some(libring::Token(lease.token));
            is_held = !core.machine.lease_left(name, holder(lease)?, token).is_zero();
            Ok(())
        });
    }
    is_held
}

fn result_of(event: Option<LastEvent>) -> Result<Box<OwnedResult>, Fault> {
    let progress = match event {
        Some(LastEvent::OfMember(event)) => {
            return Ok(OwnedResult::build(|arena| {
                let event = node_event::decode(&event, arena);
                libring_result_t { event: arena.keep(event), ..Default::default() }
            }));
        }
        Some(LastEvent::Decoded(progress)) => progress.downcast::<Progress>().ok(),
        None => None,
    };
    let misuse = "the last effect has no event of the member or of libring_core_submit, or that \
                  event has been decoded already";
    let Progress { result, end } = *progress.ok_or(Fault::new(RING_MISUSE, misuse))?;
    result.ok_or_else(|| end.unwrap_or(Fault::new(RING_AGAIN, "this event has no result")))
}
