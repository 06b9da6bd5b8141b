//! The backup of a cluster: its export is imported into a directory while it is written.

use std::fs;
use std::io::{self, BufReader, BufWriter};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use streamkeeper_server::config::NatsConfig;
use streamkeeper_storage::durable::{Draft, folder_of};
use streamkeeper_storage_log::History;
use streamkeeper_storage_log::env::RealEnv;

use crate::cluster;
use crate::terminal::block_on;
use crate::terminal::exit::Failure;

/// Copies the streams and the webhook keys of a cluster. After an error the target does not exist.
pub(super) fn copy(nats: &NatsConfig, target: &Path) -> Result<(), Failure> {
    let failed =
        |error: &dyn std::fmt::Display| Failure::general(format!("{}: {error}", target.display()));
    let draft = Draft::directory(target).map_err(|error| failed(&error))?;
    // The import needs an empty directory, so the keys wait beside it.
    let aside = tempfile::tempdir_in(folder_of(draft.path()))?;
    let keys = aside.path().join("keys");
    fs::DirBuilder::new().mode(0o700).create(&keys)?;
    let (lines, output) = io::pipe()?;
    let (exported, imported) = std::thread::scope(|scope| {
        let import = scope.spawn(|| {
            streamkeeper_storage_log::import(
                &mut BufReader::new(lines),
                draft.path(),
                false,
                &mut |_, _| {},
            )
        });
        let (mut output, keys) = (BufWriter::new(output), keys.join("webhook-keys.json"));
        let exported = block_on(cluster::export(nats, "", Some(&keys), &mut output));
        drop(output);
        (exported, import.join())
    });
    match (exported, imported.map_err(|_| failed(&"the import has panicked"))?) {
        // The failure of one side ends the other one. A closed pipe is a quiet failure.
        (Err(failure), _) if !failure.is_quiet() => Err(failure),
        (_, Err(error)) => Err(failed(&error)),
        (exported, Ok(_)) => {
            let history = History::of_snapshot(exported?.1, &RealEnv);
            history.write(&RealEnv, draft.path()).map_err(|error| failed(&error))?;
            let moved = fs::rename(keys, draft.path().join("keys"));
            moved.and_then(|()| draft.finish()).map_err(|error| failed(&error))
        }
    }
}
