//! Golden bytes of transaction messages, since protocol version 3.

use alloc::vec;
use alloc::vec::Vec;

use super::{Golden, answer, ask, b};
use crate::ids::{GroupId, MemberId, SessionId};
use crate::shard::command::{Answer, Query};
use crate::shard::transaction::command::{InDoubt, LockedKey, OpenTransactions, TxnId};
use crate::wire::message::{AskError, Message};

pub(super) fn transactions() -> Vec<Golden> {
    let txn = TxnId { group: GroupId(4), session: SessionId(5), number: 6 };
    let open = OpenTransactions {
        shard: GroupId(3),
        prepared: 1,
        decided: 2,
        in_doubt: vec![InDoubt { txn, age: 7 }],
        locked: vec![LockedKey { partition: b(b"p"), key: b(b"k"), txn, turned_away: 8 }],
    };
    let result = Err(AskError::Locked { leader: MemberId(2) });
    vec![
        ("open transactions", ask(Query::Transactions), "0dc801030701"),
        (
            "open transactions",
            answer(Answer::Transactions(open.into())),
            "0ec80100070301020104050607010170016b04050608",
        ),
        ("answer locked", Message::Answer { call: 200, result }, "0ec801010302"),
    ]
}
