//! Fits a message into `ring_error_t.text`, and keeps the whole of one that is too long.

use std::cell::RefCell;
use std::ffi::c_char;

/// The field `ring_error_t.text`.
pub(crate) type Text = [c_char; TEXT_BYTES];

thread_local! {
    /// The last message that this thread has shortened, and its whole text with a NUL.
    static LAST: RefCell<Option<(Text, String)>> = const { RefCell::new(None) };
}

/// Returns the message with a NUL. A long one loses its middle, because it ends with the remedy.
pub(crate) fn fit(message: &str) -> Text {
    if message.len() < TEXT_BYTES {
        return text_of(&[message]);
    }
    let head = &message[..message.floor_char_boundary(HEAD_BYTES)];
    let tail_bytes = TEXT_BYTES - 1 - head.len() - ELLIPSIS.len();
    let tail = &message[message.ceil_char_boundary(message.len() - tail_bytes)..];
    let text = text_of(&[head, ELLIPSIS, tail]);
    // A thread that is exiting keeps nothing.
    let _: Result<_, _> = LAST.try_with(|last| last.replace(Some((text, format!("{message}\0")))));
    text
}

/// The whole message, if `text` is the last that this thread has shortened. The pointer is valid
/// until the thread shortens another one.
pub(crate) fn whole(text: &Text) -> Option<*const c_char> {
    let find = |last: &RefCell<Option<(Text, String)>>| {
        let last = last.borrow();
        last.as_ref().filter(|(short, _)| short == text).map(|(_, whole)| whole.as_ptr().cast())
    };
    LAST.try_with(find).ok().flatten()
}

fn text_of(parts: &[&str]) -> Text {
    let mut text = [0; TEXT_BYTES];
    let mut rest = &mut text[..];
    for part in parts {
        let (start, end) = rest.split_at_mut(part.len());
        for (to, from) in start.iter_mut().zip(part.as_bytes()) {
            *to = c_char::from_ne_bytes([*from]);
        }
        rest = end;
    }
    text
}

const TEXT_BYTES: usize = 240;
/// Leaves room for the longest remedy of a damaged member.
const HEAD_BYTES: usize = 60;
const ELLIPSIS: &str = "…";
