//! The messages of version 12.

use super::*;

pub(super) fn all() -> Vec<Golden> {
    vec![]
}
