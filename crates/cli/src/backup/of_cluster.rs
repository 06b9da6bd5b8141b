//! The backup of a cluster: its export is imported into a directory while it is written.

use std::fs;
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use streamkeeper_server::config::NatsConfig;
use streamkeeper_storage::durable::{self, folder_of};
use streamkeeper_storage_log::env::RealEnv;
use streamkeeper_storage_log::{History, Workspace, write_inventory};

use crate::cluster::ClusterExport;
use crate::progress;
use crate::terminal::exit::Failure;

/// Copies the streams and the webhook keys of a cluster. After an error the target does not exist.
/// If the copy lacks unreadable streams, returns the failure that names them.
pub(super) async fn copy(nats: &NatsConfig, target: &Path) -> Result<Option<Failure>, Failure> {
    let failed = |error: io::Error| in_target(target, &error);
    let mut draft = Workspace::create(target).map_err(failed)?;
    let mut export = ClusterExport::begin(nats, folder_of(target)).await?;
    while !import(&mut export, &draft.path(), target).await? {
        drop(draft);
        draft = Workspace::create(target).map_err(failed)?;
    }
    let history = History::of_snapshot(export.cluster_id, &RealEnv);
    history.write(&RealEnv, &draft.path()).map_err(|error| in_target(target, &error))?;
    write_keys(&draft.path().join("keys"), export.webhook_keys.take()).map_err(failed)?;
    // The import has left this lock file. It must not enter the inventory, because a transfer of
    // the backup may omit it.
    fs::remove_file(draft.path().join("LOCK")).map_err(failed)?;
    write_inventory(&draft.path()).map_err(failed)?;
    draft.finish().map_err(failed)?;
    let failure = export.failure(nats).await;
    Ok(failure.map(|it| it.after("the backup is incomplete, but has all other streams")))
}

/// Imports an export into a directory. Returns `false` if it must be written again.
async fn import(export: &mut ClusterExport, dir: &Path, target: &Path) -> Result<bool, Failure> {
    export.leave_out_orphans();
    let (lines, output) = io::pipe()?;
    let dir = dir.to_owned();
    let import = tokio::task::spawn_blocking(move || {
        streamkeeper_storage_log::import(&mut BufReader::new(lines), &dir, false, &mut |_, _| {})
    });
    let mut output = BufWriter::new(output);
    let exported = export.write(&mut output).await;
    drop(output);
    let imported = progress::with_time("checking", import).await;
    match (exported, imported.map_err(|_| in_target(target, &"the import has panicked"))?) {
        (Ok(false), _) => Ok(false),
        // The failure of one side ends the other one. A closed pipe is a quiet failure.
        (Err(failure), _) if !failure.is_quiet() => Err(failure),
        (_, Err(error)) => Err(in_target(target, &error)),
        (exported, Ok(_)) => exported,
    }
}

fn in_target(target: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::general(format!("{}: {error}", target.display()))
}

fn write_keys(dir: &Path, keys: Option<Vec<u8>>) -> io::Result<()> {
    fs::DirBuilder::new().mode(0o700).create(dir)?;
    let file = dir.join("webhook-keys.json");
    keys.map_or(Ok(()), |keys| durable::replace(&file, &keys, durable::PRIVATE))
}
