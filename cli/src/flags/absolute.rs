//! Numbers that replace a current one, where `+1` would look like an increase.

use std::ffi::OsStr;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Arg, Command, Error};

/// Refuses a sign before the number that the inner parser reads.
#[derive(Clone, Debug)]
pub(crate) struct Absolute<P>(pub(crate) P);

impl<P: TypedValueParser> TypedValueParser for Absolute<P> {
    type Value = P::Value;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        text: &OsStr,
    ) -> Result<P::Value, Error> {
        let unsigned = OsStringValueParser::new().try_map(|text| match text.as_encoded_bytes() {
            [b'+' | b'-', ..] => {
                Err("the number is not relative: give the new total, without a sign")
            }
            _ => Ok(()),
        });
        unsigned.parse_ref(command, arg, text)?;
        self.0.parse_ref(command, arg, text)
    }
}
