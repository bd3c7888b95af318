//! Fields at fixed offsets in a binary record.
//!
//! A layout defines each field as the successor of the previous one. The constants then read like
//! the diagram of the format, and no offset is counted by hand.

/// The position of a field of `BYTES` bytes in a record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field<const BYTES: usize> {
    start: usize,
}

impl<const BYTES: usize> Field<BYTES> {
    /// The field that begins at `start`.
    pub(crate) const fn at(start: usize) -> Self {
        Self { start }
    }

    /// The field that follows this one.
    pub(crate) const fn then<const NEXT: usize>(self) -> Field<NEXT> {
        Field::at(self.end())
    }

    /// The offset of its first byte.
    pub(crate) const fn start(self) -> usize {
        self.start
    }

    /// The offset after its last byte.
    pub(crate) const fn end(self) -> usize {
        self.start + BYTES
    }

    /// Reads the field from `record`, or returns `None` if the record is too short.
    pub(crate) fn find(self, record: &[u8]) -> Option<[u8; BYTES]> {
        record.get(self.start..)?.first_chunk().copied()
    }

    /// Reads the field from `record`. Panics if the record is too short.
    pub(crate) fn of(self, record: &[u8]) -> [u8; BYTES] {
        self.find(record).expect("the caller has checked the record's length")
    }

    /// Writes the field into `record`. Panics if the record is too short.
    pub(crate) fn put(self, record: &mut [u8], bytes: [u8; BYTES]) {
        record[self.start..self.end()].copy_from_slice(&bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAME: Field<2> = Field::at(1);
    const NUMBER: Field<4> = NAME.then();

    #[test]
    fn fields_are_consecutive() {
        let mut record = [0; 7];
        NAME.put(&mut record, *b"ab");
        NUMBER.put(&mut record, 0x0102_0304_u32.to_be_bytes());
        assert_eq!(record, [0, b'a', b'b', 1, 2, 3, 4]);
        assert_eq!((NAME.of(&record), NUMBER.find(&record)), (*b"ab", Some([1, 2, 3, 4])));
        assert_eq!(NUMBER.find(&record[..6]), None);
        assert_eq!((NUMBER.start(), NUMBER.end()), (3, 7));
    }
}
