//! Uploads with a checksum header or without one, whichever the server accepts.
//!
//! A bucket with object lock requires the header, and some other servers refuse it. The signature
//! covers the contents either way.

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::stream::BoxStream;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult, Result, RetryError,
};

use super::error::cause;

#[derive(Debug)]
pub(super) struct OptionalChecksum {
    clients: [AmazonS3; 2],
    /// The index of the client that is tried first.
    preferred: AtomicUsize,
}

impl OptionalChecksum {
    pub(super) fn new(with: AmazonS3, without: AmazonS3) -> Self {
        Self { clients: [with, without], preferred: 0.into() }
    }
}

fn response_of(outcome: &Result<PutResult>) -> Option<&RetryError> {
    cause(outcome.as_ref().err()?)
}

/// Returns whether the server refused the form of the request. Servers agree on no error code.
fn is_refused(outcome: &Result<PutResult>) -> bool {
    response_of(outcome)
        .and_then(RetryError::status)
        .is_some_and(|status| matches!(status.as_u16(), 400 | 403 | 501))
}

#[async_trait::async_trait]
impl ObjectStore for OptionalChecksum {
    async fn put_opts(
        &self,
        path: &Path,
        body: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        let preferred = self.preferred.load(Ordering::Relaxed);
        let first = self.clients[preferred].put_opts(path, body.clone(), options.clone()).await;
        if !is_refused(&first) {
            return first;
        }
        let second = self.clients[1 - preferred].put_opts(path, body, options).await;
        if second.is_ok() {
            self.preferred.store(1 - preferred, Ordering::Relaxed);
        }
        // If both fail, the header is not the cause.
        let blames_header = response_of(&second)
            .and_then(RetryError::body)
            .is_some_and(|xml| xml.contains("checksum"));
        if blames_header { first } else { second }
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.clients[0].put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.clients[0].get_opts(path, options).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.clients[0].delete_stream(paths)
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        self.clients[0].list(prefix)
    }

    fn list_with_offset(
        &self,
        prefix: Option<&Path>,
        offset: &Path,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        self.clients[0].list_with_offset(prefix, offset)
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.clients[0].list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.clients[0].copy_opts(from, to, options).await
    }
}

impl fmt::Display for OptionalChecksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.clients[0], f)
    }
}
