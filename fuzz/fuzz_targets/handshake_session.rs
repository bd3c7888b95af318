//! The handshake (hello, challenge, proof and confirmation) with bytes modified in transit.
//!
//! The first byte of the input selects the mode. The rest is either sent to a node or a client as
//! the peer's bytes, or describes changes to the bytes between a real client and node.
#![no_main]

use std::sync::Arc;
use std::time::Duration;

use chainfire::auth::{CLIENT_SERVICE, Scope, SecretKey, Signer, SigningKey};
use chainfire::rpc::transport::{Guard, Hello, Identity, SessionKeys, accept, greet};
use chainfire::types::{ClusterId, Principal, StartClaim};
use libfuzzer_sys::fuzz_target;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::runtime::Builder;

const WAIT: Duration = Duration::from_secs(5);
const IDENTITY: Identity =
    Identity { cluster_id: ClusterId(1), node_id: 2, incarnation: 3, claim: StartClaim::NONE };
/// An upper bound on the length of a handshake.
const BUFFER_BYTES: usize = 65_536;

/// Knows one key of one user.
struct OneKey;

impl SessionKeys for OneKey {
    fn signing_key(&self, access_key_id: &str, scope: &Scope) -> (Option<Principal>, SigningKey) {
        let known = access_key_id == "K";
        let secret = SecretKey::new(if known { "secret" } else { "nobody's" });
        (known.then(|| Principal("ann".to_owned())), SigningKey::derive(&secret, scope))
    }
}

/// A change to one byte in transit.
struct Edit {
    to_node: bool,
    place: usize,
    bits: u8,
}

impl Edit {
    /// Decodes the direction, the offset and the change.
    fn read(bytes: &[u8]) -> Self {
        let to_node = bytes[0] & 1 == 0;
        Self {
            to_node,
            place: usize::from(bytes[1]) + 256 * usize::from(bytes[0] >> 7),
            bits: bytes[2],
        }
    }
}

fuzz_target!(
    init: chainfire_fuzz::plant([
        b"\x00".to_vec(),
        b"\x00\x00\x20\x01\x01\x60\x01".to_vec(),
        b"\x01\x93CHFIRE\n\x00\x02\x00\x01".to_vec(),
    ]),
    |bytes: &[u8]| {
        let Some((kind, rest)) = bytes.split_first() else { return };
        // Time is paused, and advances whenever all tasks are idle.
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.expect("a runtime").block_on(async {
            match kind % 3 {
                0 => tampered(rest).await,
                1 => {
                    let (mut near, far) = duplex(BUFFER_BYTES);
                    near.write_all(&rest[..rest.len().min(BUFFER_BYTES)]).await.expect("room");
                    assert!(!node(far).await, "a stranger was let in");
                }
                _ => {
                    let (near, mut far) = duplex(BUFFER_BYTES);
                    far.write_all(&rest[..rest.len().min(BUFFER_BYTES)]).await.expect("room");
                    assert!(!client(near).await, "a stranger was taken for a node");
                }
            }
        });
    }
);

/// Checks that a side accepts the handshake only if it received the other side's bytes unmodified.
async fn tampered(edits: &[u8]) {
    let edits: Vec<Edit> =
        edits.as_chunks::<3>().0.iter().take(8).map(|edit| Edit::read(edit)).collect();
    let (near, client_side) = duplex(BUFFER_BYTES);
    let (node_side, far) = duplex(BUFFER_BYTES);
    let (client, node, changed) =
        tokio::join!(client(near), node(far), between(client_side, node_side, &edits));
    match changed {
        (false, false) => assert!(client && node, "an honest connection was refused"),
        (true, _) => assert!(!client && !node, "a changed hello or proof was taken"),
        // The node may have accepted before its confirmation was modified.
        (false, true) => assert!(!client, "a changed response was taken"),
    }
}

/// Runs the client's handshake on `socket`, and returns whether it succeeded.
async fn client(mut socket: DuplexStream) -> bool {
    let signer = Signer::new("K", SecretKey::new("secret"), "c".to_owned(), CLIENT_SERVICE);
    let hello = Hello::SignedClient {
        cluster_id: None,
        cluster_name: "c".to_owned(),
        access_key_id: "K".to_owned(),
        nonce: [7; 32],
    };
    greet(&mut socket, &hello, Some(Arc::new(signer)), WAIT).await.is_ok()
}

/// Runs the node's handshake on `socket`, and returns whether it accepted the client.
async fn node(mut socket: DuplexStream) -> bool {
    let guard =
        Guard { cluster_name: "c".to_owned(), service: CLIENT_SERVICE, keys: Arc::new(OneKey) };
    accept(&mut socket, IDENTITY, Some(&guard), WAIT, |_: &Hello| Ok(())).await.is_ok()
}

/// Forwards both directions with the edits applied, until either side closes. Returns whether any
/// byte to the node, and any byte to the client, was modified.
async fn between(client: DuplexStream, node: DuplexStream, edits: &[Edit]) -> (bool, bool) {
    let (from_client, to_client) = tokio::io::split(client);
    let (from_node, to_node) = tokio::io::split(node);
    tokio::join!(
        pass(from_client, to_node, edits.iter().filter(|edit| edit.to_node).collect()),
        pass(from_node, to_client, edits.iter().filter(|edit| !edit.to_node).collect()),
    )
}

async fn pass(
    mut from: impl AsyncReadExt + Unpin,
    mut to: impl AsyncWriteExt + Unpin,
    edits: Vec<&Edit>,
) -> bool {
    let mut buffer = [0; 1_024];
    let mut passed = 0;
    let mut changed = false;
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        let original = buffer;
        for edit in &edits {
            if let Some(byte) =
                edit.place.checked_sub(passed).and_then(|at| buffer[..read].get_mut(at))
            {
                *byte ^= edit.bits;
            }
        }
        changed |= original != buffer;
        passed += read;
        if to.write_all(&buffer[..read]).await.is_err() {
            break;
        }
    }
    let _ = to.shutdown().await;
    changed
}
