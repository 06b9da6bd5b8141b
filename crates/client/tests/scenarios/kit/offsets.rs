//! An offset store for tests whose handlers share their results with the test.

use std::future::ready;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use streamkeeper_client::StreamOffset;
use streamkeeper_client::consumer::OffsetStore;
use streamkeeper_client::transport::BoxError;

/// The offset, and whether it is a start.
#[derive(Default)]
pub(crate) struct TestOffsets(Mutex<(Option<StreamOffset>, bool)>);

impl OffsetStore for TestOffsets {
    fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>> {
        ready(Ok(self.0.lock().0.clone())).boxed()
    }

    fn save(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        *self.0.lock() = (Some(offset), false);
        ready(Ok(())).boxed()
    }

    fn save_start(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        *self.0.lock() = (Some(offset), true);
        ready(Ok(())).boxed()
    }

    fn is_at_start(&self) -> BoxFuture<'_, Result<bool, BoxError>> {
        ready(Ok(self.0.lock().1)).boxed()
    }
}
