//! Shows the values that a Kubernetes API server stores as the JSON that `kubectl` prints.
//!
//! The API server stores built-in kinds as protobuf, and custom resources as JSON or CBOR. It may
//! encrypt any of them. Each decoder here produces compact JSON, which `text` then indents.
//!
//! Anyone who can write a key chooses these bytes. Size and depth are therefore bounded, and the
//! result has no control character but the line feed. A value that is malformed or exceeds a limit
//! is not decoded at all, and the caller prints its bytes.
//!
//! The console has the same decoders in `console/src/model/kubernetes`. Both read `fields.txt`, and
//! both are tested with the values in `tests/kubernetes`.

mod cbor;
mod difference;
mod protobuf;
mod schema;
#[cfg(test)]
mod tests;
mod text;
mod wire;

use serde::Deserialize;

pub(super) use difference::difference;

/// The API server accepts requests of up to 3 MiB.
const VALUE_BYTES_MAX: usize = 4 << 20;
/// The length of an AES initialization vector.
const FIRST_BYTES: usize = 16;

const ENCRYPTED: &[u8] = b"k8s:enc:";
const PROTOBUF: &[u8] = b"k8s\0";
/// The tag "self-described CBOR" of RFC 8949, section 3.4.6.
const CBOR: &[u8] = b"\xd9\xd9\xf7";

/// The fields that distinguish a Kubernetes object from other JSON.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TypeMeta {
    api_version: String,
    kind: String,
}

/// Returns a Kubernetes object as indented JSON, and `None` for any other value.
pub(super) fn decode(value: &[u8]) -> Option<String> {
    if value.len() > VALUE_BYTES_MAX {
        return None;
    }
    if let Some(rest) = value.strip_prefix(ENCRYPTED) {
        return text::indented(&describe_encrypted(rest)?);
    }
    let json = if let Some(envelope) = value.strip_prefix(PROTOBUF) {
        protobuf::to_json(envelope)?
    } else if value.starts_with(CBOR) {
        cbor::to_json(value)?
    } else if value.starts_with(b"{") {
        std::str::from_utf8(value).ok()?.to_owned()
    } else {
        return None;
    };
    let TypeMeta { api_version, kind } = serde_json::from_str(&json).ok()?;
    if !json.starts_with('{') || api_version.is_empty() || kind.is_empty() {
        return None;
    }
    text::indented(&json)
}

/// Describes `PROVIDER:VERSION:NAME:CIPHERTEXT`. The first bytes of the ciphertext are random, so
/// they distinguish two versions of equal size.
fn describe_encrypted(rest: &[u8]) -> Option<String> {
    let mut parts = rest.splitn(4, |byte| *byte == b':');
    let mut members = text::Members::new();
    for name in ["provider", "version", "name"] {
        members.insert(name.to_owned(), text::string(parts.next()?));
    }
    let ciphertext = parts.next()?;
    let first = &ciphertext[..ciphertext.len().min(FIRST_BYTES)];
    members.insert("bytes".to_owned(), ciphertext.len().to_string());
    members.insert("firstBytes".to_owned(), text::base64(first));
    Some(format!("{{\"encrypted\":{}}}", text::object(&members)))
}
