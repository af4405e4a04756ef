//! See [`ring_fuzz::reopen`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| ring_fuzz::reopen::run(data));
