//! The constructors for mirrors.

use super::keys::RANGE;
use super::{call, lasting};
use crate::header::mirror::*;
use crate::header::types::RING_AFTER;
use crate::typed::decode::Shape;
use crate::typed::draft::Place::*;
use crate::typed::options::*;

constructors! {
    /// Loads a range of keys into memory, and keeps it current until the result is freed.
    libring_op_mirror(partition: Text = Partition)
        => call(RING_OP_MIRROR_OPEN, Shape::Mirror).options(&[
            RANGE,
            &[
                MAX_BYTES.at(Arg(RING_ARG_MAX_BYTES)),
                MAX_STALENESS_MS.at(Arg(RING_ARG_MAX_STALENESS)),
            ],
        ]);

    /// Waits until the mirror has every write that was acknowledged before this call.
    libring_op_mirror_refresh(mirror: Mirror = Target)
        => call(RING_OP_MIRROR_REFRESH, Shape::Revision);

    /// Waits for a state that is newer than the one that this call last reported, or than the load.
    libring_op_mirror_changed(mirror: Mirror = Target)
        => lasting(RING_OP_MIRROR_CHANGED, Shape::Revision)
            .options(&[&[AFTER_REVISION.at(Expect).with(Flag(RING_AFTER))]]);
}
