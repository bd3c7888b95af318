//! The requests of an exact import from etcd. Only the importer sends them.

use std::time::Duration;

use super::call::Request as _;
use super::connection::Store;
use super::error::{Error, Failure};
use super::handle::Client;
use crate::types::command_format::COMMAND_FORMAT_4;
use crate::types::import::{ImportRequest, ImportResponse};
use crate::types::legacy::roles::AUTH_ENABLED;
use crate::types::{AccessError, OperationError};

impl Client {
    /// Sends a request to a cluster that writes the command format `format`. Before format 4, a
    /// member may know only the [older encoding](crate::types::legacy::operations).
    pub(crate) async fn import(
        &self,
        request: &ImportRequest,
        format: u8,
        timeout: Duration,
    ) -> Result<ImportResponse, Error> {
        if format >= COMMAND_FORMAT_4 {
            let send = |store: Store, context, request_id| async move {
                store.import(context, request_id, request.clone()).await
            };
            return self.inner.apply_once(&self.inner.sessions, timeout, None, send).await;
        }
        if let Some(put) = request.to_put() {
            return Ok(ImportResponse::from_put_response(&put.send(self, timeout).await?));
        }
        match self.access().add_role(AUTH_ENABLED).await {
            Ok(_)
            | Err(Error::Failed(Failure::Operation(OperationError::Access(
                AccessError::RoleExists { .. },
            )))) => Ok(ImportResponse::default()),
            Err(error) => Err(error),
        }
    }
}
