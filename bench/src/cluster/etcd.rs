//! etcd: three nodes with default settings, called over gRPC with one connection per node.
//!
//! The messages are declared here with only the fields in use (`etcdserverpb/rpc.proto`), so that
//! the build needs no protobuf compiler.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tonic::Request;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic_prost::ProstCodec;

use super::load::Client;
use super::{Servers, key_name, relays_to};
use crate::process::{Server, free_ports};
use crate::transactions::Transacts;

pub(crate) fn start(dir: &Path) -> Result<Servers, String> {
    start_apart(dir, Duration::ZERO)
}

/// Starts three nodes that reach each other through relays, unless `round_trip` is zero.
pub(crate) fn start_apart(dir: &Path, round_trip: Duration) -> Result<Servers, String> {
    let ports = free_ports(6)?;
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let names = ["a", "b", "c"];
    let (client, peer) = ports.split_at(3);
    let listening: Vec<String> = peer.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let (relays, advertised) = relays_to(&listening, round_trip)?;
    let members = names.iter().zip(&advertised);
    let members: Vec<String> = members.map(|(name, at)| format!("{name}=http://{at}")).collect();
    let mut servers = Vec::new();
    for (k, name) in names.iter().enumerate() {
        let data = dir.join(name).display().to_string();
        let words = [
            ["etcd", "--name"].map(String::from).to_vec(),
            vec![String::from(*name), String::from("--data-dir"), data],
            vec![String::from("--listen-client-urls"), url(client[k])],
            vec![String::from("--advertise-client-urls"), url(client[k])],
            vec![String::from("--listen-peer-urls"), url(peer[k])],
            vec![
                String::from("--initial-advertise-peer-urls"),
                format!("http://{}", advertised[k]),
            ],
            vec![String::from("--initial-cluster"), members.join(",")],
        ]
        .concat();
        servers.push(Server::spawn(&format!("etcd-{name}"), &words, dir)?);
    }
    let addresses = client.iter().map(|port| url(*port)).collect();
    Ok(Servers { servers, addresses, relays })
}

/// One connection per node, used in turn.
#[derive(Clone, Debug)]
pub(crate) struct Etcd {
    channels: Vec<Channel>,
    turn: Arc<AtomicUsize>,
}

impl Etcd {
    pub(crate) async fn connect(addresses: &[String]) -> Result<Self, String> {
        let mut channels = Vec::new();
        for address in addresses {
            let endpoint = Endpoint::from_shared(address.clone()).map_err(|e| e.to_string())?;
            let channel = endpoint.timeout(Duration::from_secs(10)).connect().await;
            channels.push(channel.map_err(|e| e.to_string())?);
        }
        Ok(Self { channels, turn: Arc::default() })
    }

    /// Connects only to the leader, so that no call is forwarded.
    pub(crate) async fn connect_to_leader(addresses: &[String]) -> Result<Self, String> {
        for address in addresses {
            let node = Self::connect(std::slice::from_ref(address)).await?;
            let status: StatusResponse =
                node.call("/etcdserverpb.Maintenance/Status", StatusRequest {}).await?;
            if status.header.is_some_and(|header| header.member_id == status.leader) {
                return Ok(node);
            }
        }
        Err(String::from("etcd has no leader"))
    }

    pub(crate) async fn call<M, R>(&self, path: &'static str, message: M) -> Result<R, String>
    where
        M: prost::Message + 'static,
        R: prost::Message + Default + 'static,
    {
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % self.channels.len();
        let mut grpc = Grpc::new(self.channels[turn].clone());
        grpc.ready().await.map_err(|e| e.to_string())?;
        let codec = ProstCodec::default();
        let path = PathAndQuery::from_static(path);
        let answer = grpc.unary(Request::new(message), path, codec).await;
        answer.map(tonic::Response::into_inner).map_err(|status| status.to_string())
    }
}

impl Client for Etcd {
    async fn put(&self, key: u64, value: Bytes) -> Result<(), String> {
        let put = PutRequest { key: key_name(key), value };
        self.call::<_, PutResponse>("/etcdserverpb.KV/Put", put).await.map(drop)
    }

    async fn get(&self, key: u64) -> Result<(), String> {
        // Reads are linearizable by default.
        let range = RangeRequest { key: key_name(key) };
        let found: RangeResponse = self.call("/etcdserverpb.KV/Range", range).await?;
        if found.kvs.is_empty() { Err(String::from("a key is missing")) } else { Ok(()) }
    }
}

impl Transacts for Etcd {
    async fn put_both(&self, keys: [u64; 2], value: Bytes) -> Result<(), String> {
        let put = |key| Some(PutRequest { key: key_name(key), value: value.clone() });
        let txn = TxnRequest { success: keys.map(|key| RequestOp { put: put(key) }).into() };
        let done: TxnResponse = self.call("/etcdserverpb.KV/Txn", txn).await?;
        if done.succeeded { Ok(()) } else { Err(String::from("the transaction did not commit")) }
    }

    fn are_apart(&self, _: [u64; 2]) -> bool {
        false
    }
}

#[derive(Clone, PartialEq, prost::Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct PutResponse {}

#[derive(Clone, PartialEq, prost::Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusRequest {}

#[derive(Clone, PartialEq, prost::Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}
