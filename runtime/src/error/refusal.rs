//! The wording of a rejected connection.

use ring_core::wire::message::Refusal;

/// Describes a peer's rejection of a connection, with the remedy.
#[must_use]
pub fn explain(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Version { min, max } => format!(
            "it speaks versions {min} to {max} of the protocol: use a release that speaks one of \
             them"
        ),
        Refusal::ClusterName { expected } => {
            format!("its cluster is called \"{expected}\": correct the name or the address")
        }
        Refusal::Cluster { expected } => format!(
            "it belongs to another cluster of the same name ({expected}): correct the address, or \
             empty the data directory that is wrong"
        ),
        Refusal::Agreement => {
            "it was configured with other members, shards or replication: give all members the \
             same settings"
                .into()
        }
        Refusal::RolledBack { seen } => format!(
            "it has seen a later state of this data directory (start {}): bring back the newer \
             directory",
            seen.count()
        ),
        Refusal::Wiped => {
            "it knows this member from another data directory: to replace this member, start it on \
             an empty directory with `join` in place of `members`; or bring the old directory back"
                .into()
        }
        Refusal::Stranger => {
            "it does not know this member, or knows its directory under another name: correct the \
             name, or add this member to the list of members"
                .into()
        }
        Refusal::Full => {
            "it has no room for more clients: close some, or raise limits.clients (1024 by \
             default) and the limit of open files on every member"
                .into()
        }
        Refusal::Twin => {
            "this member runs elsewhere on a copy of the same data directory: give each member a \
             directory of its own"
                .into()
        }
        Refusal::Itself => {
            "it is this node itself: correct the address, unless this node replaces the member \
             that had this address"
                .into()
        }
        Refusal::Ring => {
            "it uses other rules to place keys on the hash ring: run compatible releases on all \
             members"
                .into()
        }
        Refusal::Certificate => {
            "the certificate presented to it names another node: give each member its own keys, \
             and give clients client keys (`ring keys add`)"
                .into()
        }
    }
}
