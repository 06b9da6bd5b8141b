//! The refusal that the exports of a directory and of a cluster share.

use streamkeeper_storage_log::ExportError;

use crate::terminal::exit::Failure;

/// The refusal of an export whose forks inherit from streams without the prefix.
pub(crate) fn outside_sources(error: &ExportError) -> Failure {
    Failure::general(error).then("Nothing was exported").then(
        "To export only what the streams can read, export from the URL of a running server: \
         `streamkeeper log export http://localhost:4437 --prefix PREFIX`. To include the whole \
         sources, add --with-sources",
    )
}
