//! A model of a calling node: a `Program` on top of the real router. It processes its inputs in the
//! same way as `Node::settle`.

use alloc::vec::Vec;
use core::hash::Hash;

use super::cluster::{Actor, Input, leader_of};
use crate::call::{Failure, Reply};
use crate::config::{Limits, Timers};
use crate::ids::{GroupId, MemberId, RequestId};
use crate::io::Output;
use crate::rng::Rng;
use crate::router::{Reach, Router};
use crate::time::Instant;
use crate::wire::message::Message;

/// The code on top of a router: the caller's side of a protocol, together with the application that
/// uses it.
pub(super) trait Program: Clone + Hash {
    /// Handles the reply to a call to the router.
    fn on_answer(&mut self, now: Instant, request: RequestId, result: Result<Reply, Failure>);

    /// Runs the work that is due. Returns true if there was any.
    fn drive(&mut self, now: Instant, router: &mut Router) -> bool;

    /// When `drive` must next be called.
    fn deadline(&self) -> Option<Instant>;

    /// Asserts the invariants after each input has been handled.
    fn check(&self, now: Instant);
}

#[derive(Clone, Hash)]
pub(super) struct Client<P> {
    pub(super) program: P,
    router: Router,
}

impl<P> Client<P> {
    pub(super) fn new(id: MemberId, program: P) -> Self {
        Self { program, router: Router::new(Timers::default(), &Limits::default(), Rng::new(id.0)) }
    }

    fn on_message(
        &mut self,
        now: Instant,
        from: MemberId,
        message: Message,
        out: &mut Vec<Output>,
    ) {
        match message {
            Message::Opened { group, nonce, session } => {
                self.router.on_opened(now, from, group, nonce, session);
            }
            Message::Proposed { group, session, outcomes } => {
                self.router.on_proposed(now, from, group, session, outcomes, out);
            }
            Message::Answer { call, result } => {
                self.router.on_answer(now, from, call, result, out, |_| Default::default());
            }
            other => panic!("unexpected message from a group: {other:?}"),
        }
    }
}

impl<P: Program> Actor for Client<P> {
    fn turn(&mut self, now: Instant, input: &Input, send: &mut Vec<(MemberId, Message)>) {
        let mut out = Vec::new();
        match input {
            Input::Message(it) => self.on_message(now, it.from, it.message.clone(), &mut out),
            Input::LeaderLost(leader) => self.router.on_disconnected(now, *leader),
            Input::Timer => {}
        }
        loop {
            self.router.drive(now, &Leaders, send, &mut out);
            let replies = out.drain(..).map(|output| match output {
                Output::Reply { request, result } => (request, result),
                other => panic!("unexpected router output: {other:?}"),
            });
            for (request, result) in replies.chain(self.router.take_own()) {
                self.program.on_answer(now, request, result);
            }
            if !self.program.drive(now, &mut self.router) {
                break;
            }
        }
        self.router.check();
        self.program.check(now);
    }

    fn deadline(&self) -> Option<Instant> {
        self.router.deadline().into_iter().chain(self.program.deadline()).min()
    }
}

/// A `Reach` in which each group has one replica, which is always connected.
struct Leaders;

impl Reach for Leaders {
    fn is_connected(&self, _: MemberId) -> bool {
        true
    }

    fn replicas(&self, group: GroupId) -> Vec<MemberId> {
        Vec::from([leader_of(group)])
    }

    fn local_replica(&self, _: GroupId) -> Option<MemberId> {
        None
    }
}
