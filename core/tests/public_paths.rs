//! The paths of core that the manual shows. This file compiles only while they all resolve.
//!
//! It is also the cheapest test to build, so builds name it to enable the dev-dependencies.
#![expect(unused_imports, reason = "the imports are the test")]

use ring_core::call::{Action, Call, Consistency, Failure, Reply};
use ring_core::event::{Event, Halt};
use ring_core::ids::{ConnId, RequestId, SegmentId};
use ring_core::io::Dial;
use ring_core::request::Effect;
use ring_core::rng::Rng;
use ring_core::shard::Worker;
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::store::MemoryStore;
use ring_core::time::Now;
use ring_core::wal::record::Batch;
use ring_core::wire::Message;
use ring_core::{Config, Input, Node, Outbox, Restored, World, carry_out};
