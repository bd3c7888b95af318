//! The wire sizes of the client API's remaining message types.

use super::{
    SnapshotOpenRequest, SnapshotOpened, SnapshotPiece, SnapshotReadRequest, WriteRequest,
};
use crate::rpc::sizes::{PART_BYTES, WireSize, batch_count, counts_nothing};
use crate::types::RequestId;
use crate::types::archive::Point;
use crate::types::conditions::Conditions;
use crate::types::import::{ImportRequest, ImportResponse};
use crate::types::snapshot_stream::{StreamHead, StreamPiece, StreamRead};

counts_nothing!(
    SnapshotOpenRequest,
    SnapshotOpened,
    SnapshotReadRequest,
    RequestId,
    StreamRead,
    Option<StreamHead>,
    ImportResponse,
    Conditions,
    Point,
    Option<Point>
);

impl WireSize for ImportRequest {
    fn wire_bytes(&self) -> usize {
        PART_BYTES
            + match self {
                Self::Step(step) => step.encoded_bytes(),
                Self::Password { user, hash } => user.len() + hash.wire_bytes(),
                Self::Piece { bytes, .. } => bytes.len(),
                Self::Status | Self::EnableAuth => 0,
            }
    }
}

impl WireSize for SnapshotPiece {
    fn wire_bytes(&self) -> usize {
        self.bytes.len()
    }
}

impl WireSize for StreamPiece {
    fn wire_bytes(&self) -> usize {
        self.chunks.len()
    }
}

/// The address of a console.
impl WireSize for Option<String> {
    fn wire_bytes(&self) -> usize {
        self.as_ref().map_or(0, String::len)
    }
}

impl WireSize for WriteRequest {
    fn wire_bytes(&self) -> usize {
        self.operation.wire_bytes()
    }
}

/// Batched writes.
impl WireSize for Vec<WriteRequest> {
    fn wire_bytes(&self) -> usize {
        self.iter().map(WireSize::wire_bytes).sum()
    }

    fn requests(&self) -> usize {
        batch_count(self.len())
    }
}
