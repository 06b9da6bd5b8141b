//! The connection of one server to the bucket. It is slow, and can fail or stand still.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::time::sleep;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Up,
    /// Requests fail, before or after their effect.
    Down,
    /// Requests wait, before or after their effect. A server that is killed then ends there.
    Paused,
}

#[derive(Debug, Clone)]
pub(super) struct Link {
    objects: Arc<InMemory>,
    /// The number of gates that requests still pass, and the mode after them.
    plan: Arc<watch::Sender<(u32, Mode)>>,
    random: Arc<Mutex<SmallRng>>,
    /// The objects that were deleted through this link.
    deleted: Arc<Mutex<Vec<Path>>>,
    /// Whether the next manifest is the first one of a process, and the bucket right after that
    /// manifest.
    pub(super) first_manifest: Arc<Mutex<(bool, Option<InMemory>)>>,
}

impl Link {
    pub(super) fn new(objects: Arc<InMemory>, seed: u64) -> Self {
        let random = Arc::new(Mutex::new(SmallRng::seed_from_u64(seed)));
        Self {
            objects,
            plan: Arc::new(watch::Sender::new((0, Mode::Up))),
            random,
            deleted: Arc::default(),
            first_manifest: Arc::default(),
        }
    }

    /// Changes the mode after some gates. A request has one before its effect, and one after it.
    pub(super) fn set(&self, gates: u32, mode: Mode) {
        self.plan.send_replace((gates, mode));
    }

    /// Lets a delayed attempt of each earlier deletion arrive.
    pub(super) async fn repeat_deletions(&self) {
        let deleted = self.deleted.lock().clone();
        for path in deleted {
            self.objects.delete(&path).await.unwrap();
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.plan.borrow().1 == Mode::Up
    }

    async fn gate(&self) -> Result<()> {
        let delay = self.random.lock().random_range(1..30);
        sleep(Duration::from_millis(delay)).await;
        let mut plan = self.plan.subscribe();
        match *plan.wait_for(|plan| *plan != (0, Mode::Paused)).await.unwrap() {
            (0, Mode::Down) => return Err(Error::Generic { store: "link", source: "down".into() }),
            (0, _) => return Ok(()),
            _ => {}
        }
        self.plan.send_modify(|(gates, _)| *gates -= 1);
        Ok(())
    }

    async fn request<T>(&self, effect: impl Future<Output = Result<T>>) -> Result<T> {
        self.gate().await?;
        let outcome = effect.await;
        self.gate().await.and(outcome)
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("link")
    }
}

#[async_trait]
impl ObjectStore for Link {
    async fn put_opts(
        &self,
        path: &Path,
        body: PutPayload,
        options: PutOptions,
    ) -> Result<PutResult> {
        self.request(async {
            let stored = self.objects.put_opts(path, body, options).await?;
            let mut first_manifest = self.first_manifest.lock();
            if first_manifest.0 && path.as_ref().contains("/cuts/") {
                *first_manifest = (false, Some(self.objects.fork()));
            }
            Ok(stored)
        })
        .await
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        self.request(self.objects.put_multipart_opts(path, options)).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.request(self.objects.get_opts(path, options)).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let link = self.clone();
        let delete = move |path: Path| {
            let link = link.clone();
            async move {
                link.request(link.objects.delete(&path)).await?;

                // Numbers begin again if a history loses the only manifest.
                if !["/cuts/", "/steps/"].iter().any(|numbered| path.as_ref().contains(numbered)) {
                    link.deleted.lock().push(path.clone());
                }
                Ok(path)
            }
        };
        paths.and_then(delete).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let link = self.clone();
        let prefix = prefix.cloned();
        let shuffled = async move {
            let listing = async { link.objects.list(prefix.as_ref()).try_collect().await };
            let mut found: Vec<ObjectMeta> = link.request(listing).await?;
            found.shuffle(&mut *link.random.lock());
            Ok::<_, Error>(stream::iter(found).map(Ok))
        };
        stream::once(shuffled).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.request(self.objects.list_with_delimiter(prefix)).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.request(self.objects.copy_opts(from, to, options)).await
    }
}
