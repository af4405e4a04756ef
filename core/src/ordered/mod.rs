//! An ordered map, an ordered set and a sort that compile to little code. They are no public API.
//!
//! **Why they exist.** Users compile libring, and wait for it. Each instantiation of `BTreeMap` or
//! `BTreeSet` hands LLVM about four times as much code as one of [`OrdMap`], and core has over 200
//! of them: with B-trees, they are half of its code. The small maps of other crates insert in
//! linear time, or need `std`.
//!
//! Order, equality, hashes, debug output and serde encoding are those of the B-trees. Clippy
//! rejects a B-tree in the crates that users compile, except in two cases:
//!
//! - An application or a host uses it directly.
//! - It may hold a million entries, and is faster there. A change of so large an [`OrdMap`] takes
//!   up to twice as long, but about as long if its keys are slow to compare, as names are.
//!
//! A change moves entries within a vector, so box a large value if its map may get that large.
//!
//! Every generic function that this module calls is compiled once for each type of entry. The code
//! therefore prefers plain loops and slice patterns to adapters and closures.

mod entry;
mod iter;
mod map;
mod set;
mod sort;
#[cfg(test)]
mod tests;
mod traits;

pub use self::entry::{Entry, OccupiedEntry, VacantEntry};
pub use self::iter::{ExtractIf, Iter, IterMut, Keys, Range, RangeMut, Values, ValuesMut};
pub use self::map::OrdMap;
pub use self::set::OrdSet;
pub use self::sort::Order;
