//! The arguments that calls accept as a key.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;

/// A key: anything that converts into [`Bytes`], or a reference to a string or to bytes.
///
/// A literal, a `String`, a `Vec<u8>` and `Bytes` convert without a copy. A reference such as
/// `&String` is copied. A variable of type `&str` or `&[u8]` needs the `&` too, because without it
/// the compiler takes it for a literal, and reports that "borrowed data escapes".
///
/// ```
/// # use libring::Partition;
/// async fn rename(users: &Partition, old: &str, new: String) -> libring::Result<()> {
///     if let Some(found) = users.get(&old).await? {
///         users.put(&new, found.value).await?;
///         users.delete(&old).await?;
///     }
///     println!("{old} is now {new}");
///     Ok(())
/// }
/// ```
///
/// The compiler infers `M`, which tells the two groups of implementations apart. They would
/// otherwise overlap.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a key",
    note = "pass a string or bytes, or a reference to one: `\"name\"`, `id.to_string()` or `&name`"
)]
pub trait IntoKey<M> {
    /// Converts the key.
    fn into_key(self) -> Bytes;
}

/// Marks the keys that are moved.
#[derive(Debug)]
pub enum Owned {}

/// Marks the keys that are copied.
#[derive(Debug)]
pub enum Borrowed {}

impl<T: Into<Bytes>> IntoKey<Owned> for T {
    fn into_key(self) -> Bytes {
        self.into()
    }
}

/// The types are listed, because a program's own `&T` may already convert into `Bytes`, and `M`
/// would then be ambiguous.
macro_rules! borrowed {
    ($($key:ty),*) => {$(
        impl IntoKey<Borrowed> for &$key {
            fn into_key(self) -> Bytes {
                Bytes::copy_from_slice(self[..].as_ref())
            }
        }
    )*};
}

borrowed!(String, &String, &str, Box<str>, Arc<str>, Cow<'_, str>, Vec<u8>, &[u8]);

impl<const N: usize> IntoKey<Borrowed> for &[u8; N] {
    fn into_key(self) -> Bytes {
        Bytes::copy_from_slice(self)
    }
}

impl IntoKey<Borrowed> for &Bytes {
    fn into_key(self) -> Bytes {
        self.clone()
    }
}
