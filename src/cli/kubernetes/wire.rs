//! Splits one protobuf message into its fields, without a schema and without descending.

use std::collections::BTreeMap;

const FIELD_NUMBER_MAX: u64 = (1 << 29) - 1;

/// One occurrence of a field.
#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl<'a> Value<'a> {
    pub(super) fn number(self) -> Option<i64> {
        match self {
            Self::Number(number) => Some(number.cast_signed()),
            Self::Bytes(_) => None,
        }
    }

    pub(super) fn bytes(self) -> Option<&'a [u8]> {
        match self {
            Self::Number(_) => None,
            Self::Bytes(bytes) => Some(bytes),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        matches!(self, Self::Number(0) | Self::Bytes([]))
    }
}

/// The occurrences of each field, by its number.
#[derive(Default)]
pub(super) struct Message<'a>(pub(super) BTreeMap<u64, Vec<Value<'a>>>);

impl<'a> Message<'a> {
    /// Returns `None` unless the bytes are a whole number of fields.
    pub(super) fn parse(mut rest: &'a [u8]) -> Option<Self> {
        let mut fields = Self::default();
        while !rest.is_empty() {
            let tag = varint(&mut rest)?;
            let value = match tag & 7 {
                0 => Value::Number(varint(&mut rest)?),
                1 => Value::Number(little_endian(take(&mut rest, 8)?)),
                2 => {
                    let length = varint(&mut rest)?;
                    Value::Bytes(take(&mut rest, length)?)
                }
                5 => Value::Number(little_endian(take(&mut rest, 4)?)),
                _ => return None,
            };
            let number = tag >> 3;
            if !(1..=FIELD_NUMBER_MAX).contains(&number) {
                return None;
            }
            fields.0.entry(number).or_default().push(value);
        }
        Some(fields)
    }

    pub(super) fn all(&self, number: u64) -> &[Value<'a>] {
        self.0.get(&number).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns a field that occurs at most once. An absent field is empty.
    pub(super) fn bytes(&self, number: u64) -> Option<&'a [u8]> {
        self.single(number, Value::Bytes(&[]))?.bytes()
    }

    /// Returns a field that occurs at most once. An absent field is zero.
    pub(super) fn number(&self, number: u64) -> Option<i64> {
        self.single(number, Value::Number(0))?.number()
    }

    fn single(&self, number: u64, absent: Value<'a>) -> Option<Value<'a>> {
        match self.all(number) {
            [] => Some(absent),
            [value] => Some(*value),
            _ => None,
        }
    }
}

/// Removes `length` bytes from the start of `rest`.
pub(super) fn take<'a>(rest: &mut &'a [u8], length: u64) -> Option<&'a [u8]> {
    let (taken, after) = rest.split_at_checked(usize::try_from(length).ok()?)?;
    *rest = after;
    Some(taken)
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = take(rest, 1)?[0];
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| (number << 8) | u64::from(*byte))
}
