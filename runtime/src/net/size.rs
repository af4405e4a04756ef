//! Estimates the memory that a message uses.

use bytes::Bytes;
use ring_core::ids::{Seq, len_usize};
use ring_core::membership::{SyncMessage, Update};
use ring_core::raft::message::{Body, Entry, Replica};
use ring_core::registry::Assignment;
use ring_core::registry::genesis::Genesis;
use ring_core::shard::command::{ItemOutcome, Outcome, Query};
use ring_core::shard::semaphore::command::SemaphoreQuery;
use ring_core::wire::Message;
use ring_core::wire::message::{Identity, MemberStatus, Refusal};
use ring_core::wire::tunnel::Tunneled;

/// The approximate size of a queued message in bytes, computed without reading its payload.
pub(super) fn size(message: &Message) -> usize {
    size_of::<Message>()
        + match message {
            Message::Tunnel { item: Tunneled::Data(inner), .. } => size(inner),
            Message::Hello(hello) | Message::Tunnel { item: Tunneled::Open { hello, .. }, .. } => {
                identity(&hello.who)
            }
            Message::Welcome(welcome) => {
                identity(&welcome.who) + welcome.genesis.as_ref().map_or(0, genesis)
            }
            Message::Gather(discovery) => {
                let others =
                    discovery.others.iter().map(|other| size_of_val(other) + other.1.len());
                let known = discovery.proposal.iter().chain(&discovery.cluster);
                discovery.address.len()
                    + size_of_val(&*discovery.told)
                    + others.sum::<usize>()
                    + known.map(genesis).sum::<usize>()
            }
            Message::Refuse(Refusal::ClusterName { expected }) => expected.len(),
            Message::Founding(founding) => size_of_val(&*founding.births),
            Message::Raft(raft) => body(&raft.body),
            Message::Beats(beats) => size_of_val(&**beats),
            Message::BeatAnswers(answers) => size_of_val(&**answers),
            Message::Propose { commands, .. } => {
                commands.iter().map(|(seq, c)| size_of_val(seq) + bytes(c)).sum()
            }
            Message::Proposed { outcomes, .. } => outcomes.iter().map(outcome).sum(),
            Message::Ask { query, .. } => self::query(query),
            Message::Answer { result: Ok(found), .. }
            | Message::LocalAnswer { answer: found, .. } => found.size(),
            Message::Table(table) => {
                let members = table.members.iter();
                let replicas = |group: &Assignment| size_of::<Replica>() * group.replicas().count();
                members.map(|m| size_of_val(m) + m.name.len() + m.address.len()).sum::<usize>()
                    + table.groups.iter().map(|g| size_of_val(g) + replicas(g)).sum::<usize>()
            }
            Message::Register { address, .. } => address.len(),
            Message::Status { status, .. } => self::status(status),
            Message::Sync(sync) => comparison(sync),
            Message::Request { part, .. } => len_usize(part.weight()),
            Message::Finalize(request) => request.extensions.weight(),
            Message::Clock(message) => message.extensions.weight(),
            Message::Health(report) => report.weight(),
            Message::RollCall(call) => call.weight(),
            Message::RollCallResponse(response) => response.weight(),
            Message::Comparison(message) => message.extensions.weight(),
            Message::Isolation { extensions, .. } => extensions.weight(),
            Message::FinalizeResponse(response) => response.extensions.weight(),
            Message::Refuse(_)
            | Message::Open { .. }
            | Message::Opened { .. }
            | Message::NotLeader { .. }
            | Message::Busy { .. }
            | Message::Answer { result: Err(_), .. }
            | Message::AskStatus { .. }
            | Message::SetReplication(_)
            | Message::Replication(_)
            | Message::TableVersion(_)
            | Message::Leave { .. }
            | Message::Settled { .. }
            | Message::ChangeRefused(_)
            | Message::RequestsTaken { .. }
            | Message::RequestsSent { .. }
            | Message::RequestsEnd { .. }
            | Message::StreamCredit { .. }
            | Message::Version(_)
            | Message::Tunnel { .. }
            | Message::Offer { .. }
            | Message::OfferResponse { .. }
            | Message::Receiving { .. }
            | Message::RegisterInZone { .. }
            | Message::Zones(_)
            | Message::Remove { .. }
            | Message::RemovalRefused { .. }
            | Message::Disk { .. }
            | Message::DiskFull { .. }
            | Message::Ping
            | Message::Pong => 0,
        }
}

fn query(query: &Query) -> usize {
    match query {
        Query::Get { partition, key } => partition.len() + key.len(),
        Query::Scan(scan) => {
            scan.partition.len() + scan.from.len() + scan.to.as_ref().map_or(0, Bytes::len)
        }
        Query::Watch(watch) => {
            let to = watch.to.as_ref().map_or(0, Bytes::len);
            watch.partition.len() + watch.from.len() + to
        }
        Query::Topic { topic, query } => topic.len() + query.proc().len(),
        Query::Key { partition, query } => partition.len() + query.weight(),
        Query::Backup { after, .. } => after.len(),
        Query::Info { partition } => partition.len(),
        Query::Semaphore(
            SemaphoreQuery::Read { name }
            | SemaphoreQuery::Leader { name, .. }
            | SemaphoreQuery::InUse { from: name },
        ) => name.len(),
        Query::ScanNext { .. }
        | Query::ScanClose { .. }
        | Query::Semaphore(_)
        | Query::Transactions => 0,
    }
}

fn outcome(item: &(Seq, ItemOutcome)) -> usize {
    let ItemOutcome::Done(Outcome::Placed { ids, .. }) = &item.1 else { return size_of_val(item) };
    size_of_val(item) + size_of_val(&**ids)
}

fn comparison(sync: &SyncMessage) -> usize {
    match sync {
        SyncMessage::Digest { .. } => 0,
        SyncMessage::Buckets { hashes } => size_of_val(&**hashes),
        SyncMessage::Records { updates, wanted: requested } => {
            let held = |update: &Update| match update {
                Update::Alive { profile, .. } => {
                    let tags = profile.tags.iter();
                    profile.name.len()
                        + tags.map(|t| size_of_val(t) + t.0.len() + t.1.len()).sum::<usize>()
                }
                Update::Suspect { accusers, .. } => size_of_val(&**accusers),
                Update::Dead { .. } | Update::Left { .. } => 0,
            };
            requested.len() + updates.iter().map(|u| size_of_val(u) + held(u)).sum::<usize>()
        }
    }
}

fn genesis(genesis: &Genesis) -> usize {
    let members = genesis.members.iter();
    members.map(|m| size_of_val(m) + m.name.len() + m.address.len()).sum()
}

fn identity(peer: &Identity) -> usize {
    peer.cluster_name.len() + peer.name.len() + size_of_val(&*peer.earlier)
}

fn body(body: &Body) -> usize {
    match body {
        Body::Append { entries, .. } => {
            entries.iter().map(|e: &Entry| size_of_val(e) + e.body.size()).sum()
        }
        Body::Snapshot { data, .. } => data.len(),
        Body::SnapshotProbe { extensions, .. }
        | Body::ProbeResponse { extensions, .. }
        | Body::NeedSnapshot { extensions, .. } => extensions.weight(),
        Body::PreVote { .. }
        | Body::PreVoteAnswer { .. }
        | Body::Vote { .. }
        | Body::VoteAnswer { .. }
        | Body::Accepted { .. }
        | Body::Rejected { .. }
        | Body::Beat(_)
        | Body::BeatAnswer(_)
        | Body::SnapshotNext { .. }
        | Body::TimeoutNow
        | Body::ReadIndex { .. }
        | Body::ReadIndexAnswer { .. } => 0,
    }
}

fn status(status: &MemberStatus) -> usize {
    let tags = status.tags.iter().map(|tag| size_of_val(tag) + tag.0.len() + tag.1.len());
    status.name.len()
        + size_of_val(&*status.connected)
        + size_of_val(&*status.groups)
        + size_of_val(&*status.members)
        + tags.sum::<usize>()
}

fn bytes(bytes: &Bytes) -> usize {
    size_of::<Bytes>() + bytes.len()
}
