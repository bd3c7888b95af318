//! Conversion between command-line arguments and the bytes of keys and values.

use std::ffi::OsString;
use std::string::FromUtf8Error;

use bytes::Bytes;
use clap::builder::{OsStringValueParser, TypedValueParser};

/// An argument that is empty although it may not be.
#[derive(Debug, thiserror::Error)]
#[error("it is empty, perhaps because a variable is not set")]
struct EmptyArgument;

/// Parses an argument whose empty value would silently select something else.
pub(in crate::cli) fn non_empty() -> impl TypedValueParser<Value = OsString> {
    OsStringValueParser::new()
        .try_map(|argument| if argument.is_empty() { Err(EmptyArgument) } else { Ok(argument) })
}

/// Returns the raw bytes of an argument.
pub(in crate::cli) fn from_argument(argument: OsString) -> Bytes {
    argument.into_encoded_bytes().into()
}

/// Converts bytes to an argument. Except on Unix, this fails if they are not UTF-8.
pub(in crate::cli) fn to_argument(bytes: Vec<u8>) -> Result<OsString, FromUtf8Error> {
    #[cfg(unix)]
    return Ok(std::os::unix::ffi::OsStringExt::from_vec(bytes));
    #[cfg(not(unix))]
    return String::from_utf8(bytes).map(OsString::from);
}
