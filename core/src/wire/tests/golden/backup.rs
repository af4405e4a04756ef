//! Golden bytes of backup messages, since protocol version 5.

use alloc::vec;
use alloc::vec::Vec;

use super::{Golden, answer, ask, b};
use crate::shard::backup::command::BackupStep::{End, Hold, Keep, Pin};
use crate::shard::command::{Answer, Command, Query};

pub(super) fn backups() -> Vec<Golden> {
    vec![
        ("more of a backup", ask(Query::Backup { id: 4, after: b(b"k") }), "0dc801030904016b01"),
        ("pairs", answer(Answer::Pairs { pairs: b(b"p"), more: true }), "0ec8010009017001"),
    ]
}

#[test]
fn the_steps_of_a_backup_are_frozen() {
    for (number, step) in (0..).zip([Keep, Hold, Pin, End]) {
        let command = Command::<&[u8]>::Backup { id: 4, step };
        assert_eq!(postcard::to_vec(&command).unwrap(), [9, 4, number]);
    }
}
