//! Fuzzes the restart of a sans-IO member, from damaged copies of the files that it had after any
//! effect of a real run.
//!
//! - Opening never panics, and accepts undamaged files.
//! - If the WAL is intact and no checksum is forged, the files are either refused, or the member
//!   has every acknowledged write.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use libring::sans_io::{FileEffect, Storage};
use ring_core::call::{Action, Call, Consistency, Reply};
use ring_core::ids::{RequestId, len_usize};
use ring_core::io::Output;
use ring_core::time::Now;
use ring_core::{Config, Input, Node, Outbox, Restored};

type Files = BTreeMap<u64, Vec<u8>>;

/// The files after each effect of a run, with the number of puts acknowledged until then.
static HISTORY: LazyLock<Vec<(Files, u8)>> = LazyLock::new(|| {
    let (storage, restored) = open(&Files::new()).expect("a new member opens");
    let mut member = Member::new(storage, restored);
    let mut files = Files::new();
    let mut history = Vec::new();
    for number in 0..PUTS {
        if number % 3 == 2 {
            member.node.compact_wal(0);
        }
        member.call(Action::Put { key: vec![number].into(), value: value_of(number) });
        for effect in member.effects.drain(..) {
            match effect {
                FileEffect::Write { file, data, .. } => files.entry(file).or_default().extend(data),
                FileEffect::Delete { file } => drop(files.remove(&file)),
                FileEffect::Sync { .. } => continue,
            }
            history.push((files.clone(), number));
        }
    }
    assert!(files.keys().any(|file| file >> 56 == IMAGE), "the run has written an image");
    history
});

/// See the [module](self).
pub fn run(data: &[u8]) {
    // An input that is too short is ignored.
    let _ = try_run(&mut Unstructured::new(data));
}

fn try_run(u: &mut Unstructured<'_>) -> Result<()> {
    let (intact, acknowledged) = u.choose(&HISTORY)?;
    let mut files = intact.clone();
    for _ in 0..u.int_in_range(0..=3)? {
        damage(&mut files, u)?;
    }
    let is_forged = u.arbitrary()?;
    if is_forged {
        files.range_mut(SEGMENTS_END..).for_each(|(_, bytes)| forge_checksum(bytes));
    }
    let Some((storage, restored)) = open(&files) else {
        assert!(is_forged || files != *intact, "undamaged files are refused");
        return Ok(());
    };
    if is_forged || files.range(..SEGMENTS_END).ne(intact.range(..SEGMENTS_END)) {
        return Ok(());
    }
    let mut member = Member::new(storage, restored);
    for number in 0..*acknowledged {
        let get = Action::Get { key: vec![number].into(), consistency: Consistency::Linearizable };
        let Reply::Value(Some((value, _))) = member.call(get) else { panic!("{number} is lost") };
        assert_eq!(value, value_of(number));
    }
    Ok(())
}

fn open(files: &Files) -> Option<(Storage, Restored)> {
    let contents = files.iter().map(|(number, bytes)| (*number, &bytes[..])).collect();
    Storage::open(&contents, &Config::default().limits).ok()
}

fn damage(files: &mut Files, u: &mut Unstructured<'_>) -> Result<()> {
    let number = *u.choose_iter(files.keys())?;
    let mut bytes = files.remove(&number).expect("just listed");
    let place = u.choose_index(bytes.len())?;
    match u.int_in_range(0..=5)? {
        0 => return Ok(()),
        1 => bytes.truncate(place),
        2 => bytes[place] ^= u.arbitrary::<u8>()?,
        3 => drop(bytes.splice(place..place, u.arbitrary::<Vec<u8>>()?)),
        4 => drop(files.insert(number ^ (1 << u.int_in_range(0..=63)?), bytes.clone())),
        _ => {
            // A file from another time.
            let (others, _) = u.choose(&HISTORY)?;
            let (other, content) = u.choose_iter(others)?;
            files.insert(*other, content.clone());
        }
    }
    files.insert(number, bytes);
    Ok(())
}

/// Corrects the checksum of the first chunk, as if a bug had written its content.
fn forge_checksum(file: &mut [u8]) {
    let Some((chunks, trailer)) = file.split_last_chunk_mut::<40>() else { return };
    let Some((checksum, rest)) = chunks.split_first_chunk_mut::<4>() else { return };
    let Some(len) = rest.first_chunk().map(|len| u32::from_le_bytes(*len)) else { return };
    let Some(covered) = rest.get(..4 + len_usize(len.into())) else { return };
    let birth_and_number = &trailer[16..32];
    *checksum = crc32fast::hash(&[birth_and_number, &[0; 8], covered].concat()).to_le_bytes();
}

fn value_of(number: u8) -> Bytes {
    vec![number; 100].into()
}

/// A cluster of one, whose host confirms each sync at once.
struct Member {
    node: Node,
    storage: Storage,
    now: Now,
    last_request: RequestId,
    effects: Vec<FileEffect>,
}

impl Member {
    fn new(storage: Storage, restored: Restored) -> Self {
        let now = Now::default();
        let config = Config { shards: 1, watch_ring: false, ..Config::default() };
        let seed = restored.log.boot.0;
        let node = Node::new(config, restored, seed, now).expect("accepted files are consistent");
        Self { node, storage, now, last_request: RequestId(0), effects: Vec::new() }
    }

    fn call(&mut self, action: Action) -> Reply {
        self.last_request = self.last_request.next();
        let deadline = self.now.instant + Duration::from_secs(60);
        let call = Call { deadline, partition: "p".into(), action };
        self.node.submit(self.now, self.last_request, call).expect("the member runs");
        loop {
            if let Some(reply) = self.turn() {
                return reply;
            }
        }
    }

    fn turn(&mut self) -> Option<Reply> {
        self.now.instant = self.now.instant + Duration::from_millis(20);
        let mut outbox = Outbox::new();
        self.node.flush(self.now, &mut outbox);
        let mut reply = None;
        for output in outbox.outputs() {
            let files = self.storage.files().expect("the member is durable");
            match output {
                Output::Append(batch) => files.append(batch),
                Output::Discard { below } => files.discard(*below),
                Output::Store(task) => self.storage.push(task.clone()),
                Output::Reply { result, .. } => reply = Some(result.clone().expect("a reply")),
                Output::Halt(halt) => panic!("{halt}"),
                _ => {}
            }
        }
        for done in self.storage.run() {
            self.node.handle(self.now, Input::Store(done));
        }
        self.storage.step();
        let files = self.storage.files().expect("the member is durable");
        for effect in files.take_effects() {
            if let FileEffect::Sync { token, .. } = effect
                && let Some(upto) = files.on_synced(token)
            {
                self.node.handle(self.now, Input::Stored { upto });
            }
            self.effects.push(effect);
        }
        reply
    }
}

const PUTS: u8 = 24;
/// The top byte of a file's number is its kind, and 0 for a WAL segment.
const SEGMENTS_END: u64 = 1 << 56;
const IMAGE: u64 = 2;
