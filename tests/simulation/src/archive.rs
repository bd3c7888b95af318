//! An object store that injects faults, and the check that the archive in it restores the cluster's
//! state.

use std::fmt;
use std::path::Path as FilePath;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chainfire::auth::ClusterKey;
use chainfire::machine;
use chainfire::storage::archive::{Bucket, Target, s3};
use chainfire::types::{KeyRange, RangeRequest};
use chainfire_torture::random::Rng;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use tokio::time::sleep;

use crate::cluster::node::KEY_FILE;
use crate::system::{SECOND, scheduler};
use crate::timeline::count;

pub const URL: &str = "s3://simulated";

/// The directory into which the archive is restored.
pub const SCRATCH: &str = "/mnt/restored";

static IS_UNAVAILABLE: AtomicBool = AtomicBool::new(false);
static IS_HEALED: AtomicBool = AtomicBool::new(false);

#[derive(Clone, Debug)]
struct FaultyStore {
    objects: Arc<InMemory>,
    seed: u64,
}

/// Installs the store. It draws a new behaviour every 5 s. For one seed in three, it becomes
/// unavailable after 15 s and stays so until [`heal`].
pub fn start(seed: u64) {
    s3::STORE
        .set(Arc::new(FaultyStore { objects: Arc::default(), seed }))
        .expect("one run in a process");
}

pub fn begin_outage() {
    IS_UNAVAILABLE.store(true, Ordering::Relaxed);
}

pub fn heal() {
    IS_UNAVAILABLE.store(false, Ordering::Relaxed);
    IS_HEALED.store(true, Ordering::Relaxed);
}

/// Restores the end of each archived range, which verifies every state hash on the way. Then
/// restores `revision` and compares it with the cluster.
pub async fn check(
    client: chainfire::Client,
    revision: u64,
) -> std::result::Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let key = ClusterKey::load(FilePath::new(KEY_FILE))?;
    let archives = Bucket::open(&URL.parse()?)?.archives(Some(&key)).await?;
    let [archive] = &archives[..] else {
        return Err(format!("{} archives", archives.len()).into());
    };
    let catalog = archive.catalog().await?;
    count("gaps in the archive", catalog.chains().len() as u64 - 1);
    for chain in catalog.chains() {
        archive
            .recover(
                &catalog,
                Target::Revision(chain.range.to.revision),
                SCRATCH.as_ref(),
                &mut |_, _| {},
            )
            .await?;
    }
    let recovered = archive
        .recover(&catalog, Target::Revision(revision), SCRATCH.as_ref(), &mut |_, _| {})
        .await?;
    let restored = machine::range(&recovered.state.view()?, &RangeRequest::new(KeyRange::all()))??;
    let expected = client.range(KeyRange::all()).revision(revision).await?;
    count("archives restored", 1);
    let is_same = restored.count == expected.count && expected.kvs.starts_with(&restored.kvs);
    if is_same { Ok(()) } else { Err(format!("the pairs at revision {revision} differ").into()) }
}

impl FaultyStore {
    async fn attempt<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let failure =
            |reason: &str| Err(Error::Generic { store: "simulated", source: reason.into() });
        let period = scheduler::now() / (5 * SECOND);
        sleep(Duration::from_millis(20)).await;
        match Rng::new(self.seed ^ period).below(6) {
            _ if IS_UNAVAILABLE.load(Ordering::Relaxed) => failure("away"),
            _ if IS_HEALED.load(Ordering::Relaxed) => request.await,
            _ if self.seed.is_multiple_of(3) && period > 2 => failure("away"),
            0 => failure("503"),
            1 => {
                sleep(Duration::from_secs(4)).await;
                request.await
            }
            2 => {
                request.await?;
                sleep(Duration::from_secs(2)).await;
                failure("timed out")
            }
            _ => request.await,
        }
    }

    fn stream<T: Send + 'static>(
        &self,
        begin: impl FnOnce(&InMemory) -> BoxStream<'static, Result<T>> + Send + 'static,
    ) -> BoxStream<'static, Result<T>> {
        let store = self.clone();
        let all = async move {
            store.attempt(async { begin(&store.objects).try_collect::<Vec<_>>().await }).await
        };
        stream::once(all).map_ok(|all| stream::iter(all).map(Ok)).try_flatten().boxed()
    }
}

#[async_trait::async_trait]
impl ObjectStore for FaultyStore {
    async fn put_opts(
        &self,
        path: &Path,
        payload: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.attempt(self.objects.put_opts(path, payload, options)).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.attempt(self.objects.get_opts(path, options)).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        self.stream(|objects| objects.delete_stream(paths))
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let prefix = prefix.cloned();
        self.stream(move |objects| objects.list(prefix.as_ref()))
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.attempt(self.objects.list_with_delimiter(prefix)).await
    }

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        unreachable!("the archive uses no multipart uploads")
    }

    async fn copy_opts(&self, _: &Path, _: &Path, _: CopyOptions) -> Result<()> {
        unreachable!("the archive copies nothing")
    }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("simulated")
    }
}
