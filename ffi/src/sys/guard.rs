//! The wrapper around every exported C function (*export*), and the spawning of library threads.
//! The wrapper catches panics, rejects a parent's handles in a forked child, and rejects calls from
//! inside the host program's callbacks. A panic is reported in the status and message of the failed
//! call or event. If the panic occurs on a node's thread, it also appears in that node's log
//! output.

#![expect(unsafe_code, reason = "signal masks and fork handlers")]

use std::any::Any;
use std::cell::Cell;
use std::io;
use std::mem::MaybeUninit;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Once;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use super::raw;
use crate::error::Fault;
use crate::header::status::{self, ring_status_t};
use crate::header::types::ring_error_t;

/// Runs an export and writes any failure to `error`. A panic becomes RING_PANICKED and is passed to
/// `defect`, which must stop any half-finished work.
pub(crate) fn run(
    error: *mut ring_error_t,
    defect: impl FnOnce(&str),
    body: impl FnOnce() -> Result<(), Fault>,
) -> ring_status_t {
    let fault = match catch_unwind(AssertUnwindSafe(body)) {
        Ok(Ok(())) => return status::RING_OK,
        Ok(Err(fault)) => fault,
        Err(panic) => {
            let text = panic_text(&*panic);
            // `defect` may panic too; nothing more can be done then.
            let _ = catch_unwind(AssertUnwindSafe(|| defect(&text)));
            let_go(panic);
            Fault::panicked(&text)
        }
    };
    // SAFETY: exports are given a `ring_error_t` of the caller, or NULL.
    unsafe { raw::write_error(error, &fault) };
    fault.code
}

/// Runs an export that does not return a status.
pub(crate) fn run_or<T>(
    otherwise: impl FnOnce(Fault) -> T,
    body: impl FnOnce() -> Result<T, Fault>,
) -> T {
    match catch_unwind(AssertUnwindSafe(body)) {
        Ok(Ok(value)) => value,
        Ok(Err(fault)) => otherwise(fault),
        Err(panic) => {
            let text = panic_text(&*panic);
            let_go(panic);
            otherwise(Fault::panicked(&text))
        }
    }
}

/// Drops a panic's payload, whose destructor may panic too.
pub(crate) fn let_go(panic: Box<dyn Any + Send>) {
    if let Err(again) = catch_unwind(AssertUnwindSafe(|| drop(panic))) {
        std::mem::forget(again);
    }
}

/// Returns a panic's message.
pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("a panic").to_owned()
}

/// The number of forks between the process that loaded the library and this process. A handle with
/// a different count belongs to a parent, whose threads do not exist here.
pub(crate) fn forks() -> u32 {
    FORKS.load(Ordering::Relaxed)
}

/// Starts counting forks and keeps panics off stderr. Call it before creating the first handle.
pub(crate) fn begin() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        // SAFETY: the handlers use only atomics, `stat` and `close`. Registration fails only when
        // out of memory; forks then go undetected, as they do when made by a raw system call.
        unsafe { libc::pthread_atfork(Some(block_forks), Some(allow_forks), Some(on_fork)) };
        // The hook logs the panic to the thread's `tracing` subscriber, if there is one; threads
        // outside a node have none. A node that halts because of the panic also reports the panic
        // separately.
        std::panic::set_hook(Box::new(|panic| {
            let text = panic.payload_as_str().unwrap_or("a panic");
            let at = panic.location().map(tracing::field::display);
            tracing::error!(at, "a defect of libring: {text}");
        }));
    });
}

/// Runs a short function that takes a process-wide lock. A fork waits until the function returns:
/// otherwise the child would inherit the lock without the thread that releases it.
pub(crate) fn between_forks<T>(body: impl FnOnce() -> T) -> T {
    block_forks();
    let result = catch_unwind(AssertUnwindSafe(body));
    allow_forks();
    result.unwrap_or_else(|panic| resume_unwind(panic))
}

extern "C" fn block_forks() {
    while ARE_FORKS_BLOCKED.swap(true, Ordering::Acquire) {
        std::thread::sleep(Duration::from_micros(50));
    }
}

extern "C" fn allow_forks() {
    ARE_FORKS_BLOCKED.store(false, Ordering::Release);
}

extern "C" fn on_fork() {
    FORKS.fetch_add(1, Ordering::Relaxed);
    // SAFETY: these descriptors belong to the parent's nodes, which a child never uses or drops.
    libring::close_inherited(|descriptor| _ = unsafe { libc::close(descriptor) });
    allow_forks();
}

/// Not a `Mutex`: one fork handler takes this lock, and another releases it.
static ARE_FORKS_BLOCKED: AtomicBool = AtomicBool::new(false);
static FORKS: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// Whether a host callback is running on this thread. The `const` initializer avoids allocating
    /// on the host's threads.
    static IN_CALLBACK: Cell<bool> = const { Cell::new(false) };
}

/// Runs a callback of the host.
pub(crate) fn callback(body: impl FnOnce()) {
    let before = IN_CALLBACK.replace(true);
    body();
    IN_CALLBACK.set(before);
}

/// Whether this call is made from a callback.
pub(crate) fn in_callback() -> bool {
    IN_CALLBACK.get()
}

/// Fails if called from a callback.
pub(crate) fn outside_callbacks() -> Result<(), Fault> {
    if in_callback() {
        return Err(Fault::new(status::RING_MISUSE, "called from inside a callback"));
    }
    Ok(())
}

/// Fails if a handle was inherited through a fork. `made` is the fork count at its creation.
pub(crate) fn same_process(made: u32) -> Result<(), Fault> {
    if made == forks() { Ok(()) } else { Err(Fault::forked()) }
}

/// Starts a thread with all signals blocked; threads that it starts inherit the mask. The host's
/// signal handlers thus run on the host's threads, and a write to a closed connection gives an
/// error, never SIGPIPE.
pub(crate) fn spawn<T: Send + 'static>(
    name: &str,
    body: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    without_signals(|| std::thread::Builder::new().name(name.into()).spawn(body))
}

/// Runs a function that starts threads, with all signals blocked.
pub(crate) fn without_signals<T>(start: impl FnOnce() -> T) -> T {
    let mut before = MaybeUninit::<libc::sigset_t>::uninit();
    let mut all = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: both sets are local. `sigfillset` fills one, and `pthread_sigmask` fills the other;
    // neither can fail with these arguments.
    let masked = unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::pthread_sigmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr())
    };
    let started = start();
    if masked == 0 {
        // SAFETY: `pthread_sigmask` filled `before` above.
        unsafe {
            libc::pthread_sigmask(libc::SIG_SETMASK, before.as_ptr(), std::ptr::null_mut());
        }
    }
    started
}
