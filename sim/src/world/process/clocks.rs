//! Passes a process's readings of clocks, and its correction of its own, to the oracle.

use ring_core::ids::ConnId;
use ring_core::time::Now;
use ring_core::wire::Message;
use ring_core::wire::clock::ClockMessage;

use super::Process;
use crate::lock;

impl Process {
    pub(super) fn record_reading(&self, now: Now, conn: ConnId, message: &Message) {
        if let Message::Clock(ClockMessage { response: Some(response), .. }) = message
            && let Some(from) = self.node.view().member_on(conn)
        {
            let receiver = (self.world.me, now.instant);
            self.world.sim.oracle(|oracle| oracle.clocks.on_response(receiver, from, *response));
        }
    }

    pub(super) fn check_clock(&self, now: Now) {
        let (view, me, at) = (self.node.view(), self.world.me, self.world.now);
        lock(&self.machine().clock).set_correction(view.clock_error_ms());
        self.world.sim.check(|oracle| oracle.clocks.on_turn(me, view, now, at));
    }
}
