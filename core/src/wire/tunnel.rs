//! The messages of tunnels. A *tunnel* is a connection between a client and a member that runs
//! through another member, the client's *gateway*.
//! `core/src/node/peers/tunnels.rs` has the protocol.

use alloc::boxed::Box;
use core::fmt;

use serde::de::{DeserializeSeed, EnumAccess, Error, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, Serialize, forward_to_deserialize_any};

use super::message::{Hello, Message};
use crate::ids::MemberId;

/// The contents of a [`Message::Tunnel`]. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Tunneled {
    /// Opens a tunnel, and begins its handshake.
    Open {
        /// The member at the far end.
        to: MemberId,
        /// The client's half of the handshake.
        hello: Box<Hello>,
    },
    /// A message between the two ends. It is never a [`Message::Tunnel`].
    Data(#[serde(deserialize_with = "not_nested")] Box<Message>),
    /// Asks the far end to confirm that the earlier messages have arrived. The number increases.
    Flush(u64),
    /// The response to the `Flush` with this number.
    Flushed(u64),
    /// The tunnel is closed, or could not be opened.
    Close,
    /// Sent by a world in place of a message that did not fit in its send queue. The receiver
    /// closes the tunnel in both directions.
    Overflow,
    /// The same as `Close`. No supported release sends it.
    Unsupported,
}

impl Message {
    /// The message that this one carries through a tunnel, or else this message itself.
    #[must_use]
    pub fn inner(&self) -> &Self {
        if let Self::Tunnel { item: Tunneled::Data(inner), .. } = self { inner } else { self }
    }

    /// Wraps this message for the tunnel on `channel`.
    #[must_use]
    pub fn through(self, channel: u64) -> Self {
        Self::Tunnel { channel, item: Tunneled::Data(Box::new(self)) }
    }
}

/// Decodes any message except a [`Message::Tunnel`]. The variant is checked before its contents are
/// decoded, because a peer could otherwise nest tunnels until the stack overflows.
fn not_nested<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Message>, D::Error> {
    Message::deserialize(NotNested(deserializer)).map(Box::new)
}

/// Wraps each of serde's three steps from a deserializer to the number of an enum's variant.
struct NotNested<T>(T);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for NotNested<D> {
    type Error = D::Error;

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_enum(name, variants, NotNested(visitor))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, D::Error> {
        Err(D::Error::custom("a message is an enum"))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for NotNested<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<V::Value, A::Error> {
        self.0.visit_enum(NotNested(access))
    }
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for NotNested<A> {
    type Error = A::Error;
    type Variant = A::Variant;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, A::Variant), A::Error> {
        let (number, contents) = self.0.variant::<u32>()?;
        if number == TUNNEL_VARIANT {
            return Err(A::Error::custom("a tunnel inside a tunnel"));
        }
        Ok((seed.deserialize(number.into_deserializer())?, contents))
    }
}

/// The variant number of [`Message::Tunnel`] on the wire.
const TUNNEL_VARIANT: u32 = 35;
