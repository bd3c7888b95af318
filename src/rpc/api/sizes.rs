//! The sizes of what clients send and get, where no file of its own has them.

use super::{
    SnapshotOpenRequest, SnapshotOpened, SnapshotPiece, SnapshotReadRequest, WriteRequest,
};
use crate::rpc::sizes::{WireSize, counts_nothing, together};

counts_nothing!(SnapshotOpenRequest, SnapshotOpened, SnapshotReadRequest);

impl WireSize for SnapshotPiece {
    fn wire_bytes(&self) -> usize {
        self.bytes.len()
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

/// Requests that travel together.
impl WireSize for Vec<WriteRequest> {
    fn wire_bytes(&self) -> usize {
        self.iter().map(WireSize::wire_bytes).sum()
    }

    fn requests(&self) -> usize {
        together(self.len())
    }
}
