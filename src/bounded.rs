//! A limit on how much of a file, pipe or decompressor is read into memory.
//!
//! Code that reads a line or a whole input wraps the source in [`Bounded`]. Unlike [`Read::take`],
//! it fails if the input is longer than the limit, so nothing is silently truncated.

use std::io::{self, BufRead, Read};

/// A reader that fails instead of returning more than `bytes_max` bytes.
#[derive(Debug)]
pub(crate) struct Bounded<R> {
    input: R,
    bytes_max: u64,
    left: u64,
}

/// The cause of the error of a [`Bounded`] reader.
#[derive(Debug, thiserror::Error)]
#[error("it is longer than the limit of {0} bytes")]
struct TooLong(u64);

impl<R> Bounded<R> {
    pub(crate) fn new(input: R, bytes_max: u64) -> Self {
        Self { input, bytes_max, left: bytes_max }
    }
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // At the limit, one more byte shows whether the input ends there.
        let wanted = usize::try_from(self.left.max(1)).unwrap_or(usize::MAX).min(buffer.len());
        let read = self.input.read(&mut buffer[..wanted])?;
        self.left = self.left.checked_sub(read as u64).ok_or_else(|| too_long(self.bytes_max))?;
        Ok(read)
    }
}

impl<R: BufRead> BufRead for Bounded<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let buffer = self.input.fill_buf()?;
        if self.left == 0 && !buffer.is_empty() {
            return Err(too_long(self.bytes_max));
        }
        Ok(&buffer[..usize::try_from(self.left).unwrap_or(usize::MAX).min(buffer.len())])
    }

    fn consume(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(bytes as u64);
        self.input.consume(bytes);
    }
}

/// Returns whether a [`Bounded`] reader has failed because its input is too long.
pub(crate) fn is_too_long(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<TooLong>())
}

fn too_long(bytes_max: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, TooLong(bytes_max))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_input_at_the_limit_is_read_and_one_more_byte_is_an_error() {
        assert_eq!(io::read_to_string(Bounded::new(&b"abcd"[..], 4)).unwrap(), "abcd");
        assert!(is_too_long(&io::read_to_string(Bounded::new(&b"abcde"[..], 4)).unwrap_err()));
        let endless = Bounded::new(io::repeat(0), 100_000).read_to_end(&mut Vec::new());
        assert_eq!(endless.unwrap_err().to_string(), "it is longer than the limit of 100000 bytes");
        assert!(!is_too_long(&io::read_to_string(Bounded::new(&b"\xff"[..], 4)).unwrap_err()));
    }

    #[test]
    fn each_line_has_its_own_limit_which_includes_the_line_feed() {
        let mut input = io::BufReader::with_capacity(3, &b"abc\n\nabc\nabcd\n"[..]);
        let mut next = || {
            let mut line = String::new();
            Bounded::new(&mut input, 4).read_line(&mut line).map(|_| line)
        };
        for expected in ["abc\n", "\n", "abc\n"] {
            assert_eq!(next().unwrap(), expected);
        }
        assert!(is_too_long(&next().unwrap_err()));
    }
}
