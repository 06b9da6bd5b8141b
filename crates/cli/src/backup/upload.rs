//! Backups to object storage.

use std::path::Path;
use std::time::Duration;

use bytesize::ByteSize;
use streamkeeper_archive::bucket::{Bucket, RetryConfig};
use streamkeeper_archive::{Lineage, back_up_as};
use streamkeeper_server::{Clock, SystemClock};
use streamkeeper_storage_log::hold;

use crate::progress;
use crate::terminal;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Time for which a request is repeated.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum pause between two attempts.
const MAX_PAUSE: Duration = Duration::from_secs(4);

/// Opens the archive at a URL.
pub(crate) fn open(url: &str) -> Result<Bucket, Failure> {
    let mut retry =
        RetryConfig { max_retries: usize::MAX, retry_timeout: TIMEOUT, ..RetryConfig::default() };
    retry.backoff.max_backoff = MAX_PAUSE;
    Bucket::open(url, retry).map_err(Failure::usage)
}

/// Uploads what the archive lacks of a log.
pub(super) fn upload(log: &Path, lineage: Lineage, bucket: &Bucket) -> Result<(), Failure> {
    // The files contain everything that was acknowledged before this time.
    let time = SystemClock.now();
    let held = hold(log).map_err(Failure::general)?;
    let bar = progress::bytes();
    let uploaded = terminal::block_on(async {
        let mut show = |done, all| progress::show(&bar, done, all);
        back_up_as(lineage, held, bucket, time, &mut show).await.map_err(Failure::general)
    });
    bar.finish_and_clear();
    let uploaded = uploaded?;
    let sent = ByteSize::b(uploaded.sent_bytes);
    let kept = ByteSize::b(uploaded.kept_bytes);
    note(format_args!("{sent} sent, {kept} were there already"));
    Ok(())
}
