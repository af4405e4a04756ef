//! The error of a call that finalizes an upgrade.

use alloc::string::String;
use core::fmt;

use super::Failure;
use crate::wire::finalize::Obstacle;

/// Why [`Node::finalize_upgrade`](crate::Node::finalize_upgrade) failed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct NotFinalized {
    /// The kind of failure, which implies whether the call may still take effect.
    pub failure: Failure,
    /// The name of the member that was in the way.
    pub member: Option<String>,
    pub(crate) obstacle: Option<Obstacle>,
}

impl fmt::Display for NotFinalized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.failure == Failure::Older {
            f.write_str("nothing changed")?;
        } else {
            self.failure.fmt(f)?;
        }
        let name = self.member.as_deref().unwrap_or_default();
        match self.obstacle {
            Some(Obstacle::Older(_)) => {
                write!(f, "; the member {name:?} runs a release without this format: upgrade it")
            }
            Some(Obstacle::Unreachable(_)) => write!(
                f,
                "; the member {name:?} is unreachable: start it, or remove it with `ring leave`"
            ),
            Some(Obstacle::Changing) => f.write_str(
                "; members are joining or leaving, or replicas are moving: try again when \
                 `ring status` shows nothing on the move",
            ),
            None => Ok(()),
        }
    }
}

impl core::error::Error for NotFinalized {}
