//! An offset store in a file.

use std::path::PathBuf;

use futures::FutureExt;
use futures::future::BoxFuture;

use super::OffsetStore;
use crate::transport::BoxError;
use crate::{StreamOffset, file};

/// Stores the offset in a file. The file is replaced atomically, so it survives a crash.
///
/// Two consumers must not share a file. Until the first batch is handled, there can be a second
/// file, whose name ends in `.streamkeeper-start`.
///
/// ```
/// use streamkeeper_client::consumer::{FileOffsets, OffsetStore};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let directory = tempfile::tempdir()?;
/// let offsets = FileOffsets::new(directory.path().join("orders.offset"));
/// assert_eq!(offsets.load().await?, None);
/// offsets.save("7".into()).await?;
/// assert_eq!(offsets.load().await?, Some("7".into()));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct FileOffsets(PathBuf);

impl FileOffsets {
    /// The first save creates the file and its directory.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// The file with a copy of the start offset. The main file contains only the offset.
    fn start_path(&self) -> PathBuf {
        file::with_suffix(&self.0, ".streamkeeper-start")
    }
}

impl OffsetStore for FileOffsets {
    fn load(&self) -> BoxFuture<'_, Result<Option<StreamOffset>, BoxError>> {
        async move {
            let line = file::read(self.0.clone()).await;
            let line = line.map_err(|error| format!("{error}; remove the file to start over"))?;
            Ok(line.map(StreamOffset::from))
        }
        .boxed()
    }

    fn save(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        async move {
            file::create_or_replace(self.0.clone(), offset.to_string()).await?;
            // A copy that remains has no effect, because it differs from the new offset.
            _ = file::remove(self.start_path()).await;
            Ok(())
        }
        .boxed()
    }

    fn save_start(&self, offset: StreamOffset) -> BoxFuture<'_, Result<(), BoxError>> {
        async move {
            file::create_or_replace(self.start_path(), offset.to_string()).await?;
            file::replace(self.0.clone(), offset.to_string()).await
        }
        .boxed()
    }

    fn is_at_start(&self) -> BoxFuture<'_, Result<bool, BoxError>> {
        async move {
            let start = file::read(self.start_path()).await?;
            Ok(start.is_some() && start == file::read(self.0.clone()).await?)
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn an_offset_is_kept_and_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let offsets = FileOffsets::new(directory.path().join("orders"));
        assert_eq!(offsets.load().await.unwrap(), None);
        for token in ["1", "22"] {
            offsets.save(token.into()).await.unwrap();
            assert_eq!(offsets.load().await.unwrap(), Some(token.into()));
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn a_damaged_file_is_an_error_and_not_a_new_beginning() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("orders");
        for damaged in ["", "\n", "12", "1\n2\n"] {
            fs::write(&path, damaged).unwrap();
            let error = FileOffsets::new(&path).load().await.unwrap_err();
            assert!(error.to_string().contains("remove the file"), "{damaged:?}: {error}");
        }
    }
}
