//! Downloads a backup: a tar archive of a consistent snapshot.

use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Extension, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use streamkeeper_storage_log::SNAPSHOT;
use tokio::sync::{OwnedMutexGuard, mpsc};
use tokio::task::JoinHandle;

use super::refusal::Refusal;
use super::{ApiResult, Shared};
use crate::operators::admin::Operator;

/// Number of chunks that wait for the client, and their size.
const CHUNKS: usize = 4;
const CHUNK_BYTES: usize = 256 << 10;

/// The data directory of a log. Only one backup runs at a time.
pub(crate) struct Backups {
    dir: PathBuf,
    running: Arc<tokio::sync::Mutex<()>>,
}

/// A snapshot that is deleted on drop, or else when the log is opened again. It is in the data
/// directory, so that it can share immutable files.
struct Staged {
    dir: PathBuf,
    _running: OwnedMutexGuard<()>,
}

impl Backups {
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self { dir, running: Arc::default() }
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.dir) {
            let dir = self.dir.display();
            tracing::warn!(%dir, %error, "cannot delete the snapshot of a backup; the next backup retries");
        }
    }
}

pub(super) async fn download(
    State(api): Shared,
    Extension(operator): Extension<Operator>,
) -> ApiResult {
    let backups = api.backups.as_ref().ok_or(Refusal::NotOnDisk)?;
    let running = backups.running.clone().try_lock_owned().map_err(|_| Refusal::BackupRuns)?;
    tracing::warn!(target: "streamkeeper::audit", act = "backup", operator = operator.name(), "backup started");
    let log = backups.dir.clone();
    let staged = tokio::task::spawn_blocking(move || {
        let staged = Staged { dir: log.join(SNAPSHOT), _running: running };
        remove(&staged.dir).map_err(|error| error.to_string())?;
        let done = streamkeeper_storage_log::backup(&log, &staged.dir);
        done.map(|_| staged).map_err(|error| error.to_string())
    });
    let staged = staged.await.unwrap_or_else(|error| Err(error.to_string()));
    let staged = staged.map_err(Refusal::BackupFailed)?;
    let (chunks, sent) = mpsc::channel(CHUNKS);
    let archiving = tokio::task::spawn_blocking(move || archive(&staged.dir, chunks));
    let headers = [
        (CONTENT_TYPE, "application/x-tar"),
        (CONTENT_DISPOSITION, "attachment; filename=\"streamkeeper-backup.tar\""),
    ];
    Ok((headers, body(sent, archiving)).into_response())
}

/// Streams the archive while it is created. An error aborts the connection, so that the client does
/// not mistake a partial archive for a complete one.
fn body(sent: mpsc::Receiver<Bytes>, archiving: JoinHandle<io::Result<()>>) -> Response {
    let chunks = stream::try_unfold(Some((sent, archiving)), async |state| {
        let Some((mut sent, archiving)) = state else { return Ok(None) };
        match sent.recv().await {
            Some(chunk) => Ok(Some((chunk, Some((sent, archiving))))),
            None => match archiving.await.map_err(io::Error::other)? {
                Ok(()) => Ok(None),
                Err(error) => {
                    tracing::error!(%error, "backup aborted");
                    Err(error)
                }
            },
        }
    });
    Body::from_stream(chunks).into_response()
}

fn archive(dir: &Path, chunks: mpsc::Sender<Bytes>) -> io::Result<()> {
    let mut archive = tar::Builder::new(BufWriter::with_capacity(CHUNK_BYTES, Chunks(chunks)));
    archive.append_dir_all(".", dir)?;
    archive.into_inner()?.flush()
}

/// A writer that sends its data to the response, and blocks while the client is slow.
struct Chunks(mpsc::Sender<Bytes>);

impl Write for Chunks {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn remove(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
