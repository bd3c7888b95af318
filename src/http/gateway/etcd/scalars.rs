//! The JSON encodings of bytes, numbers, enumerations and structures.

use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;

use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
use base64::{Engine, alphabet};
use bytes::Bytes;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// As the JSON mapping of proto3 allows, base64 in requests may omit padding and may be URL-safe.
const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
const STANDARD_ANY: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, ANY_PADDING);
const URL_SAFE_ANY: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, ANY_PADDING);

/// Bytes, as base64.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Blob(pub(super) Bytes);

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Base64;
        impl Visitor<'_> for Base64 {
            type Value = Blob;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes in base64")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Blob, E> {
                let is_for_urls = text.contains(['-', '_']);
                let alphabet = if is_for_urls { &URL_SAFE_ANY } else { &STANDARD_ANY };
                let decoded = alphabet.decode(text).map_err(|_| E::custom("this is not base64"))?;
                Ok(Blob(decoded.into()))
            }

            fn visit_unit<E: Error>(self) -> Result<Blob, E> {
                Ok(Blob::default())
            }
        }
        deserializer.deserialize_any(Base64)
    }
}

/// The bound up to which an `f64` represents every integer exactly.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// A 64-bit integer, encoded as a JSON string. Requests may also send a JSON number, including
/// forms such as `1.0` or `1e0`. As in etcd, a negative value for an unsigned field counts as 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::http::gateway) struct Number<T>(pub(in crate::http::gateway) T);

impl<T: fmt::Display> Serialize for Number<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<T> Number<T>
where
    T: Default + PartialEq,
{
    /// Returns whether responses omit the value because it is the default.
    pub(super) fn is_default(&self) -> bool {
        self.0 == T::default()
    }
}

impl<'de, T> Deserialize<'de> for Number<T>
where
    T: Default + FromStr + TryFrom<i64> + TryFrom<u64>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyNumber(PhantomData))
    }
}

struct AnyNumber<T>(PhantomData<T>);

impl<T> Visitor<'_> for AnyNumber<T>
where
    T: Default + FromStr + TryFrom<i64> + TryFrom<u64>,
{
    type Value = Number<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number of 64 bits, as a number or a string")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Number<T>, E> {
        T::try_from(number).map(Number).map_err(|_| E::custom("this number is too large"))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Number<T>, E> {
        Ok(Number(T::try_from(number).unwrap_or_default()))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Number<T>, E> {
        let is_exact = number.fract() == 0.0 && number.abs() <= EXACT_MAX;
        // Within this bound, the conversion to an integer is exact.
        #[expect(clippy::cast_possible_truncation, reason = "it was just checked")]
        let number = is_exact.then_some(number as i64);
        self.visit_i64(number.ok_or_else(|| E::custom("this is not a whole number of 64 bits"))?)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Number<T>, E> {
        // The standard library accepts more than JSON does: a leading `+`, `inf`, `.5`.
        let begins = text.trim_start_matches('-').starts_with(|first: char| first.is_ascii_digit());
        match (text.parse(), text.parse()) {
            (Ok(number), _) if begins => Ok(Number(number)),
            (_, Ok(number)) if begins => self.visit_f64(number),
            _ => Err(E::custom("this string is not a whole number in the permitted range")),
        }
    }

    fn visit_unit<E: Error>(self) -> Result<Number<T>, E> {
        Ok(Number::default())
    }
}

/// A structure that only accepts a JSON object. serde would also accept an array of its fields.
#[derive(Debug)]
pub(super) struct Object<T>(pub(super) T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(AnyObject(PhantomData))
    }
}

struct AnyObject<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for AnyObject<T> {
    type Value = Object<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Object<T>, A::Error> {
        T::deserialize(MapAccessDeserializer::new(map)).map(Object)
    }
}

/// An enumeration, with its names in the order of their numbers. The first is the default.
pub(super) trait Names: Copy + 'static {
    const NAMES: &'static [(&'static str, Self)];
}

/// A value of an enumeration, given by its name or its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Named<T>(pub(super) T);

impl<T: Names> Default for Named<T> {
    fn default() -> Self {
        Self(T::NAMES[0].1)
    }
}

impl<'de, T: Names> Deserialize<'de> for Named<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyName(PhantomData))
    }
}

struct AnyName<T>(PhantomData<T>);

impl<T: Names> Visitor<'_> for AnyName<T> {
    type Value = Named<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("one of ")?;
        for (at, (name, _)) in T::NAMES.iter().enumerate() {
            write!(f, "{}{name}", if at == 0 { "" } else { ", " })?;
        }
        Ok(())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Named<T>, E> {
        let named = usize::try_from(number).ok().and_then(|at| T::NAMES.get(at));
        let unexpected = serde::de::Unexpected::Unsigned(number);
        named.map(|(_, value)| Named(*value)).ok_or_else(|| E::invalid_value(unexpected, &self))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Named<T>, E> {
        let named = T::NAMES.iter().find(|(name, _)| *name == text);
        let unexpected = serde::de::Unexpected::Str(text);
        named.map(|(_, value)| Named(*value)).ok_or_else(|| E::invalid_value(unexpected, &self))
    }

    fn visit_unit<E: Error>(self) -> Result<Named<T>, E> {
        Ok(Named::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_a_number_or_a_string() {
        for (text, expected) in [
            ("7", Some(7)),
            ("\"7\"", Some(7)),
            ("null", Some(0)),
            ("18446744073709551615", Some(u64::MAX)),
            ("\"18446744073709551615\"", Some(u64::MAX)),
            ("18446744073709551616", None),
            ("-1", Some(0)),
            ("\"-1\"", Some(0)),
            ("1.0", Some(1)),
            ("1e3", Some(1_000)),
            ("\"1e0\"", Some(1)),
            ("\"7.00\"", Some(7)),
            ("1e300", None),
            ("\"+1\"", None),
            ("\"inf\"", None),
            ("\"0x1\"", None),
            ("\"\"", None),
            ("1.5", None),
            ("\"1.5\"", None),
            ("true", None),
            ("[]", None),
        ] {
            let read = serde_json::from_str::<Number<u64>>(text);
            assert_eq!(read.ok().map(|number| number.0), expected, "{text}");
        }
        let negative = serde_json::from_str::<Number<i64>>("\"-9223372036854775808\"");
        assert_eq!(negative.expect("a number").0, i64::MIN);
        assert_eq!(serde_json::to_string(&Number(7_u64)).expect("text"), "\"7\"");
    }

    #[test]
    fn bytes_are_base64_in_any_of_its_forms() {
        for (text, expected) in [
            ("\"a2V5\"", Some(&b"key"[..])),
            ("\"/+8=\"", Some(b"\xff\xef")),
            ("\"\"", Some(b"")),
            ("null", Some(b"")),
            ("\"_-8=\"", Some(b"\xff\xef")),
            ("\"/+8\"", Some(b"\xff\xef")),
            ("\"_-8\"", Some(b"\xff\xef")),
            ("\"_+8=\"", None),
            ("\"a2V5\\n\"", None),
            ("7", None),
        ] {
            let read = serde_json::from_str::<Blob>(text);
            assert_eq!(read.ok().map(|blob| blob.0).as_deref(), expected, "{text}");
        }
    }
}
