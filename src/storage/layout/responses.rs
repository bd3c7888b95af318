//! The `answers` table: responses that are too long for their session's record.
//!
//! ```text
//! key:   [client id: u128][sequence: u64]
//! value: envelope of a `StoredResponse`
//! ```

use super::LayoutError;
use super::sessions::encode_client;
use crate::machine::StoredResponse;
use crate::storage::envelope;
use crate::types::ClientId;

/// The newest version of the record, and the one written.
const VERSION: u8 = 1;

/// Encodes the key of a response.
pub(crate) fn encode_response_key(client: ClientId, sequence: u64) -> [u8; 24] {
    let mut key = [0; 24];
    key[..16].copy_from_slice(&encode_client(client));
    key[16..].copy_from_slice(&sequence.to_be_bytes());
    key
}

/// Encodes a response as a value.
pub(crate) fn encode_response(response: &StoredResponse) -> Vec<u8> {
    envelope::seal(VERSION, response)
}

/// The inverse of [`encode_response`].
pub(crate) fn decode_response(bytes: &[u8]) -> Result<StoredResponse, LayoutError> {
    Ok(envelope::unseal(VERSION, bytes)?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::storage::layout::sessions::response_bytes;
    use crate::types::{KeyValue, OperationResponse, PutResponse};

    #[test]
    fn the_bytes_are_pinned() {
        let response = Ok(OperationResponse::Put(PutResponse { revision: 7, prev_kv: None }));
        assert_eq!(encode_response(&response)[envelope::ENVELOPE_BYTES..], [0, 0, 7, 0]);
        let key = encode_response_key(ClientId(1), 0x0203);
        assert_eq!(key[15..], [1, 0, 0, 0, 0, 0, 0, 2, 3]);
    }

    proptest! {
        #[test]
        fn a_response_round_trips(value in any::<Vec<u8>>()) {
            let kv = KeyValue {
                key: "key".into(),
                value: value.into(),
                create_revision: 2,
                mod_revision: 3,
                version: 4,
                lease: 5,
            };
            let response = Ok(OperationResponse::Put(PutResponse { revision: 9, prev_kv: Some(kv) }));
            let bytes = encode_response(&response);
            prop_assert_eq!(bytes.len(), envelope::ENVELOPE_BYTES + response_bytes(&response));
            prop_assert_eq!(decode_response(&bytes), Ok(response));
        }
    }
}
