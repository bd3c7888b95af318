//! The steps of an exact import from etcd, as a native connection sends them.
//!
//! Most go to the log as they are. This node answers `Status` itself, seals the hash of a
//! `Password`, and collects the pieces of a step that is longer than a request.

use bytes::Bytes;
use tokio::time::Instant;

use super::session::Session;
use crate::access::Action;
use crate::auth::{SecretKey, password};
use crate::entropy;
use crate::machine::StateView as _;
use crate::types::import::{Mark, Step, envelope};
use crate::types::limits::REQUEST_BYTES_CEILING;
use crate::types::{
    AccessOperation, KeyValue, Operation, OperationResponse, PutRequest, PutResponse, RequestError,
    RequestId,
};

impl Session {
    /// Executes the step that `put` carries.
    pub(super) async fn import(
        &self,
        request_id: RequestId,
        put: PutRequest,
        deadline: Instant,
    ) -> Result<OperationResponse, RequestError> {
        let (step, operation) = (Step::decode(&put.value), Operation::Put(put));
        self.may_or_refuse(Action::Operation(&operation))?;
        if !self.has_newest_format().await {
            let reason = "an exact import requires that every member is upgraded and 'chainfire \
                          upgrade finish' has run";
            return Err(RequestError::Refused { reason: reason.to_owned() });
        }
        let operation = match step {
            Some(Step::Status) => return self.import_status(deadline).await,
            Some(Step::Password { user, hash }) => self.seal_hash(user, hash)?,
            Some(Step::Piece { offset, is_last, bytes }) => {
                let mut pieces = self.import_pieces.lock();
                if offset > pieces.len() || offset + bytes.len() > REQUEST_BYTES_CEILING {
                    let reason = "a piece of an import step is missing, or the step is too large";
                    return Err(RequestError::Invalid { reason: reason.to_owned() });
                }
                // A retry sends its piece again.
                pieces.truncate(offset);
                pieces.extend_from_slice(&bytes);
                if !is_last {
                    return Ok(response(0, None));
                }
                Operation::Put(envelope(Bytes::copy_from_slice(&pieces)))
            }
            _ => operation,
        };
        let applied = self.propose(Some(request_id), operation, None, deadline).await?;
        Ok(response(applied.made_revision(), None))
    }

    async fn import_status(&self, deadline: Instant) -> Result<OperationResponse, RequestError> {
        self.backend.raft.read_barrier(deadline).await?;
        let view = self.backend.raft.view()?;
        Ok(response(view.revision(), Mark::of(&view.access())))
    }

    fn seal_hash(&self, user: String, hash: Option<String>) -> Result<Operation, RequestError> {
        let invalid = |reason: &str| RequestError::Invalid { reason: reason.to_owned() };
        let keyring = self.backend.auth.keyring();
        let keyring = keyring.ok_or_else(|| invalid("this node runs without authentication"))?;
        if hash.as_deref().is_some_and(|hash| !password::is_bcrypt(hash)) {
            return Err(invalid("the password is not a bcrypt hash"));
        }
        let seal = |hash| keyring.seal_hash(&user, &SecretKey::new(hash), &mut entropy::source());
        let password = hash.map(seal);
        Ok(Operation::Access(AccessOperation::SetPassword { user, password, adds_user: false }))
    }
}

fn response(revision: u64, mark: Option<Mark>) -> OperationResponse {
    let prev_kv = mark.map(|mark| KeyValue {
        key: Bytes::new(),
        value: mark.encode(),
        create_revision: 0,
        mod_revision: 0,
        version: 0,
        lease: 0,
    });
    OperationResponse::Put(PutResponse { revision, prev_kv })
}
