//! The typed API of `include/libring.h`. An operation owns a `ring_op_t` and its arrays, and takes
//! the same path as those of `ring.h`. Its events are decoded into results.
//!
//! | module | contents |
//! |---|---|
//! | `types` | the structs and constants of the header |
//! | `options` | the table of options, and the kinds of values |
//! | `constructors` | the table of constructors, and their exported functions |
//! | `arguments` | reads the arguments of a constructor |
//! | `draft` | a `ring_op_t` that owns its memory |
//! | `operation` | validates an operation, and converts it to a `ring_op_t` |
//! | `arena`, `packed` | the memory of a result; the layouts of events' data |
//! | `decode`, `job`, `node_event` | convert events to results |
//! | `delivery` | a job or a request that awaits the program's response |
//! | `running` | an operation that has been submitted |
//! | `iterator`, `event_loop`, `transaction` | the ways to run operations, besides a single call |
//! | `export` | the other exported functions |

mod arena;
mod arguments;
mod constructors;
mod decode;
mod delivery;
mod draft;
mod event_loop;
mod export;
mod iterator;
mod job;
mod node_event;
mod operation;
mod options;
mod packed;
mod running;
mod transaction;
mod types;

#[cfg(test)]
mod tests;
