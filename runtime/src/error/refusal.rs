//! The wording of a rejected connection.

use ring_core::wire::message::{Refusal, VERSION_MIN};

/// Describes a peer's rejection of a connection, with the remedy.
#[must_use]
pub fn explain(refusal: &Refusal) -> String {
    match refusal {
        Refusal::Version { max, .. } if *max < VERSION_MIN => format!("it {TOO_OLD}"),
        Refusal::Version { min, max } => format!(
            "it accepts only versions {min} to {max} of the protocol: upgrade the node that runs \
             the older release"
        ),
        Refusal::ClusterName { expected } => {
            format!("its cluster is called \"{expected}\": correct the name or the address")
        }
        Refusal::Cluster { expected } => format!(
            "it belongs to another cluster of the same name ({expected}), and the two never \
             merge: correct the address. Before you empty any data directory, find the cluster \
             that has your data with `ring --connect ADDRESS kv partitions`"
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
        Refusal::OtherUser => {
            "it admits only its own user and root: run this node as that user, give all nodes a \
             secret, or set `insecure` on the member"
                .into()
        }
        Refusal::SecretPending => {
            "some processes on its machine still lack the secret: reload them with it, and this \
             member then joins. `ring status` lists them"
                .into()
        }
        Refusal::Ring => {
            "it uses other rules to place keys on the hash ring: run compatible releases on all \
             members"
                .into()
        }
        Refusal::Certificate => {
            "the certificate presented to it names another node: with a secret, correct this \
             node's name or its list of members; with keys, give each member its own keys, and \
             give clients client keys (`ring keys add`)"
                .into()
        }
    }
}

/// Describes the rejection in an [`Event::PeerRefused`](crate::Event::PeerRefused), with the
/// remedy.
#[must_use]
pub fn explain_refused(refusal: &Refusal, older: Option<&str>) -> String {
    match (refusal, older) {
        (Refusal::Version { min, .. }, Some(name)) if *min > VERSION_MIN => {
            format!("{name:?} does not support format {min}, which the cluster has: upgrade it")
        }
        (_, Some(name)) => format!("{name:?} {TOO_OLD}"),
        (_, None) => explain(refusal),
    }
}

/// The cause and the remedy for a node below [`VERSION_MIN`].
const TOO_OLD: &str = "runs a release before 0.8.0: upgrade it to 0.8.0 first, or stop all members \
                       and upgrade them together";

#[cfg(test)]
mod tests {
    use ring_core::wire::message::VERSION_MAX;

    use super::*;

    #[test]
    fn the_remedy_concerns_the_older_node() {
        let ours = Refusal::Version { min: VERSION_MIN, max: VERSION_MAX };
        assert_eq!(explain_refused(&ours, Some("b\n")), format!("\"b\\n\" {TOO_OLD}"));

        let theirs = Refusal::Version { min: 1, max: VERSION_MIN - 1 };
        assert_eq!(explain_refused(&theirs, None), format!("it {TOO_OLD}"));

        let later = Refusal::Version { min: VERSION_MAX + 1, max: VERSION_MAX + 1 };
        assert!(explain(&later).ends_with("upgrade the node that runs the older release"));
    }
}
