//! The encoding of a [`NewJob`]. Jobs are encoded positionally inside lists, so they cannot have an
//! optional trailer. Instead, the value 2 in the `Option` tag of `due` announces the fields that
//! version 8 added.

use core::fmt;
use core::marker::PhantomData;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::command::NewJob;

impl<B: Serialize> Serialize for NewJob<B> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { body, headers, key, priority, due, reference, children } = self;
        let common = (body, headers, key, priority);
        match self.is_extended() {
            true => (common, EXTENDED, (due, reference, children)).serialize(serializer),
            false => (common, due).serialize(serializer),
        }
    }
}

impl<'de, B: Deserialize<'de>> Deserialize<'de> for NewJob<B> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(3, JobVisitor(PhantomData))
    }
}

struct JobVisitor<B>(PhantomData<B>);

impl<'de, B: Deserialize<'de>> Visitor<'de> for JobVisitor<B> {
    type Value = NewJob<B>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a job")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<NewJob<B>, A::Error> {
        let (body, headers, key, priority) = next(&mut parts)?;
        let tag: u8 = next(&mut parts)?;
        let (due, reference, children) = match tag {
            0 => (None, None, None),
            1 => (Some(next(&mut parts)?), None, None),
            EXTENDED => next(&mut parts)?,
            _ => return Err(A::Error::custom("an unknown extension")),
        };
        let job = NewJob { body, headers, key, priority, due, reference, children };
        // Such a job would count as one of version 7, whose replicas cannot decode it.
        if tag == EXTENDED && !job.is_extended() {
            return Err(A::Error::custom("an empty extension"));
        }
        Ok(job)
    }
}

fn next<'de, T: Deserialize<'de>, A: SeqAccess<'de>>(parts: &mut A) -> Result<T, A::Error> {
    parts.next_element()?.ok_or_else(|| A::Error::custom("a truncated job"))
}

/// The first value that an `Option` tag does not use. It is frozen.
const EXTENDED: u8 = 2;
