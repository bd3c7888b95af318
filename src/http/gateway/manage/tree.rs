//! Lists the direct children of a prefix.

use bytes::Bytes;
use serde::Serialize;

use super::Outcome;
use super::parameters::Parameters;
use crate::http::gateway::problem::Problem;
use crate::http::gateway::request::Request;
use crate::http::gateway::response::ApiResponse;
use crate::http::gateway::state::GatewayState;
use crate::json::Base64;
use crate::machine::{FolderEntry, FolderRequest};
use crate::types::{KeyRange, RangeRequest};

/// The default and the maximum number of entries in a page.
const ENTRIES: usize = 200;
const ENTRIES_MAX: usize = 1_000;

#[derive(Debug, Serialize)]
struct TreeJson {
    revision: u64,
    /// The oldest readable revision.
    compact_revision: u64,
    /// Whether there are more entries after the last one.
    more: bool,
    entries: Vec<EntryJson>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum EntryJson {
    Folder {
        folder: Base64,
    },
    Key {
        key: Base64,
        /// The length of the value.
        bytes: usize,
        create_revision: u64,
        mod_revision: u64,
        version: u64,
        /// A string, because JavaScript numbers cannot represent every 64-bit integer.
        lease: String,
    },
}

impl From<FolderEntry> for EntryJson {
    fn from(entry: FolderEntry) -> Self {
        match entry {
            FolderEntry::Folder(folder) => Self::Folder { folder: Base64(folder) },
            FolderEntry::Key(key, meta, bytes) => Self::Key {
                key: Base64(key),
                bytes,
                create_revision: meta.create_revision,
                mod_revision: meta.mod_revision.main,
                version: meta.version,
                lease: meta.lease.to_string(),
            },
        }
    }
}

/// `GET /v1/tree`
pub(in crate::http::gateway) async fn tree(gateway: &GatewayState, request: &Request) -> Outcome {
    let known = ["prefix", "key", "separator", "after", "limit", "revision"];
    let parameters = Parameters::read(request, &known)?;
    let bytes = |name| Bytes::copy_from_slice(parameters.bytes(name).unwrap_or_default());
    let keys = match (parameters.bytes("key"), parameters.bytes("prefix")) {
        (Some(_), Some(_)) => return Err(Problem::invalid("specify key or prefix, not both")),
        (Some(_), None) => KeyRange::single(bytes("key")),
        (None, _) => KeyRange::prefix(bytes("prefix")),
    };
    if keys.is_single() && parameters.bytes("separator").or(parameters.bytes("after")).is_some() {
        return Err(Problem::invalid("key excludes separator and after"));
    }
    let range = RangeRequest {
        revision: parameters.number("revision")?.unwrap_or(0),
        ..RangeRequest::new(keys)
    };
    let read = FolderRequest {
        range,
        separator: bytes("separator"),
        after: bytes("after"),
        entries_max: parameters.limit(ENTRIES, ENTRIES_MAX)?,
    };
    let found = gateway.service.range(request.caller(), read, gateway.timeout).await?;
    ApiResponse::json(&TreeJson {
        revision: found.revision,
        compact_revision: found.compact_revision,
        more: found.more,
        entries: found.entries.into_iter().map(EntryJson::from).collect(),
    })
}
