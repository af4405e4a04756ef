//! The kinds of message that a fault can drop.

use ring_core::raft::message::{Body, Message as Raft};
use ring_core::wire::Message;
use ring_core::wire::request::Part;
use serde::{Deserialize, Serialize};

macro_rules! message_kinds {
    ($($name:ident: $pattern:pat,)*) => {
        /// A kind of message. Each message has exactly one. Plans draw from this list, so a new
        /// kind would change the faults of recorded seeds.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum MessageKind {
            $(#[doc = concat!("`", stringify!($pattern), "`")] $name,)*
        }

        impl MessageKind {
            pub(crate) const ALL: &[Self] = &[$(Self::$name,)*];

            /// The kind of a message, or of the message that it carries through a tunnel.
            pub(crate) fn of(message: &Message) -> Self {
                match message.inner() {
                    $($pattern => Self::$name,)*
                }
            }
        }
    };
}

message_kinds! {
    Hello: Message::Hello(_),
    Welcome: Message::Welcome(_),
    Refuse: Message::Refuse(_),
    Bootstrap: Message::Founding(_) | Message::Gather(_),
    Heartbeats: Message::Beats(_) | Message::Raft(Raft { body: Body::Beat(_), .. }),
    HeartbeatResponses:
        Message::BeatAnswers(_) | Message::Raft(Raft { body: Body::BeatAnswer(_), .. }),
    Open: Message::Open { .. },
    Opened: Message::Opened { .. },
    Propose: Message::Propose { .. },
    Proposed: Message::Proposed { .. },
    NotLeader: Message::NotLeader { .. },
    Busy: Message::Busy { .. },
    Query: Message::Ask { .. },
    QueryResult: Message::Answer { result: Ok(_), .. } | Message::LocalAnswer { .. },
    QueryError: Message::Answer { result: Err(_), .. },
    Status: Message::AskStatus { .. }
        | Message::Status { .. }
        | Message::Comparison(_)
        | Message::RollCall(_)
        | Message::RollCallResponse(_),
    Ping: Message::Ping | Message::Pong | Message::Receiving { .. } | Message::Isolation { .. }
        | Message::Clock(_),
    Table: Message::Table(_),
    TableVersion: Message::TableVersion(_),
    Register: Message::Register { .. } | Message::RegisterInZone { .. },
    Leave: Message::Leave { .. },
    Settled: Message::Settled { .. },
    ChangeRefused: Message::ChangeRefused(_),
    Sync: Message::Sync(_),
    Version: Message::Version(_) | Message::Finalize(_) | Message::FinalizeResponse(_),
    Replication: Message::SetReplication(_) | Message::Replication(_),
    Request: Message::Request { part: Part::Ask(_), .. },
    Response: Message::Request { part: Part::Answer { .. }, .. },
    Cancel: Message::Request { part: Part::Cancel { .. }, .. },
    StreamData: Message::Request { part: Part::Data { .. }, .. },
    StreamAbort: Message::Request { part: Part::Abort { .. } | Part::Stop { .. }, .. },
    StreamCredit: Message::StreamCredit { .. },
    RequestWindow: Message::RequestsTaken { .. }
        | Message::RequestsSent { .. }
        | Message::RequestsEnd { .. },
    TunnelControl: Message::Tunnel { .. },
    Vote: Message::Raft(Raft { body: Body::PreVote { .. } | Body::Vote { .. }, .. }),
    VoteResponse:
        Message::Raft(Raft { body: Body::PreVoteAnswer { .. } | Body::VoteAnswer { .. }, .. }),
    Append: Message::Raft(Raft { body: Body::Append { .. }, .. }),
    Accepted: Message::Raft(Raft { body: Body::Accepted { .. }, .. }),
    Rejected: Message::Raft(Raft { body: Body::Rejected { .. }, .. }),
    Snapshot: Message::Raft(Raft { body: Body::Snapshot { .. }, .. }),
    SnapshotNext: Message::Raft(Raft {
        body: Body::SnapshotNext { .. }
            | Body::SnapshotProbe { .. }
            | Body::ProbeResponse { .. }
            | Body::NeedSnapshot { .. },
        ..
    }),
    TimeoutNow: Message::Raft(Raft { body: Body::TimeoutNow, .. }),
    ReadIndex: Message::Raft(Raft { body: Body::ReadIndex { .. }, .. }),
    ReadIndexResponse: Message::Raft(Raft { body: Body::ReadIndexAnswer { .. }, .. }),
    Offer: Message::Offer { .. },
    OfferResponse: Message::OfferResponse { .. },
    Zones: Message::Zones(_),
    Remove: Message::Remove { .. } | Message::RemovalRefused { .. },
    Disk: Message::Disk { .. } | Message::Health(_),
    DiskFull: Message::DiskFull { .. },
}
