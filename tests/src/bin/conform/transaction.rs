//! Transactions. The driver keeps at most one open transaction per node.

use libring::{Error, Token};

use crate::{Answer, Call, Failed, Open, expected, job, keys, queue, range, topic};

/// Each call and its name in Rust.
pub(crate) const CALLS: &[(&str, &str)] = &[
    ("transact", "Node::transact"),
    ("transaction", "Node::transaction"),
    ("txn_get", "Transaction::get"),
    ("txn_scan", "Transaction::scan"),
    ("txn_put", "Transaction::put"),
    ("txn_delete", "Transaction::delete"),
    ("txn_expire", "Transaction::expire"),
    ("txn_persist", "Expiry::Never"),
    ("txn_expect", "Transaction::expect"),
    ("txn_release", "Transaction::release"),
    ("txn_release_as", "Transaction::release_as"),
    ("txn_increment", "Transaction::increment"),
    ("txn_expect_held", "Transaction::expect_held"),
    ("txn_expect_held_as", "Transaction::expect_held_as"),
    ("txn_append", "Transaction::append"),
    ("txn_add", "Transaction::add_with"),
    ("txn_ack", "Transaction::ack"),
    ("txn_commit", "Transaction::commit"),
];

impl Open {
    pub(crate) async fn transacting(&mut self, call: &Call) -> Result<Answer, Failed> {
        let (mut done, partition, key) = (Answer::default(), call.text("in"), call.bytes("key"));
        let begun = || self.transaction.as_ref().expect("a transaction is open");
        match &*call.name {
            "transact" => {
                let moved = self.node.transact(async |t| {
                    let value = t.get(&partition, key.clone()).await?.expect("the key exists");
                    t.delete(&partition, key.clone());
                    t.put(&call.text("to"), key.clone(), value.clone());
                    Ok::<_, Error>(value)
                });
                done = done.bytes("value", &[&moved.await?]);
            }
            "transaction" => self.transaction = Some(self.node.transaction()),
            "txn_get" => {
                if let Some(value) = begun().get(&partition, key).await? {
                    done = done.bytes("value", &[&value]);
                }
            }
            "txn_scan" => {
                for (key, value) in begun().scan(&partition, range(call)).await? {
                    done = done.bytes("item", &[&key, &value]);
                }
            }
            "txn_put" => begun().put_with(&partition, key, call.bytes("value"), keys::expiry(call)),
            "txn_delete" => begun().delete(&partition, key),
            "txn_expire" | "txn_persist" => begun().expire(&partition, key, keys::expiry(call)),
            "txn_expect" => begun().expect(&partition, key, expected(call)),
            "txn_release" => begun().release(&self.held.leases[&call.text("as")]),
            "txn_release_as" => {
                let token = Token(call.number("token").expect("a token"));
                begun().release_as(&call.text("name"), call.bytes("holder"), token);
            }
            "txn_increment" => {
                let number = |name, default| call.text(name).parse().unwrap_or(default);
                let bounds = number("min", i64::MIN)..=number("max", i64::MAX);
                begun().increment_with(
                    &partition,
                    key,
                    number("by", 1),
                    bounds,
                    keys::expiry(call),
                );
            }
            "txn_expect_held" => begun().expect_held(&self.held.leases[&call.text("as")]),
            "txn_expect_held_as" => {
                let token = Token(call.number("token").expect("a token"));
                begun().expect_held_as(&call.text("name"), call.bytes("holder"), token);
            }
            "txn_append" => {
                begun().append_with(
                    &call.text("topic"),
                    call.bytes("body"),
                    queue::options(call)?,
                )?;
            }
            "txn_add" => {
                let queue = job::queue(&self.node, call);
                begun().add_with(&queue, call.bytes("body"), job::options(call)?)?;
            }
            "txn_ack" => begun().ack(&topic::parse(call, "token")?),
            _ => self.transaction.take().expect("a transaction is open").commit().await?,
        }
        Ok(done)
    }
}
