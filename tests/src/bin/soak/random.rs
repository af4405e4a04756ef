//! Random choices.

use ring_core::rng::Rng;

pub(crate) fn choose<'a, T>(rng: &mut Rng, options: &'a [T]) -> &'a T {
    &options[index_below(rng, options.len())]
}

pub(crate) fn index_below(rng: &mut Rng, bound: usize) -> usize {
    rng.below(bound.try_into().expect("at most 64 bits")).try_into().expect("less than the bound")
}
