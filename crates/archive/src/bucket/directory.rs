//! Archives in a directory: permissions, and the files of interrupted uploads.
//!
//! Both are precautions that some file systems refuse, so failures are only logged.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use url::Url;

use super::Bucket;
use crate::format::Name;

const FOLDERS: [&str; 5] = ["cuts", "filed", "journal", "keys", "steps"];

impl Bucket {
    /// Creates the folders for their owner only, as in a data directory. Existing ones keep the
    /// permissions of their group.
    pub(crate) async fn make_private(&self) {
        self.for_each_folder(|folder| {
            DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
            let mode = fs::metadata(folder)?.permissions().mode();
            fs::set_permissions(folder, Permissions::from_mode(mode & !0o007))
        })
        .await;
    }

    /// Removes the files of uploads that have not been written for a time. Listings omit them.
    pub(crate) async fn remove_unfinished(&self, age: Duration) {
        self.for_each_folder(move |folder| {
            for file in fs::read_dir(folder)? {
                let file = file?;
                if is_unfinished_upload(&file.path())
                    && file.metadata()?.modified()?.elapsed().is_ok_and(|idle| idle >= age)
                {
                    fs::remove_file(file.path())?;
                }
            }
            Ok(())
        })
        .await;
    }

    async fn for_each_folder(&self, work: impl Fn(&Path) -> io::Result<()> + Send + 'static) {
        let url = Url::parse(&self.url).ok().filter(|url| url.scheme() == "file");
        let Some(dir) = url.and_then(|url| url.to_file_path().ok()) else { return };
        let all = move || {
            for folder in FOLDERS.map(|folder| dir.join(folder)) {
                if let Err(error) = work(&folder) {
                    tracing::warn!(%error, folder = %folder.display(), "cannot tidy a folder of the archive");
                }
            }
        };
        drop(tokio::task::spawn_blocking(all).await);
    }
}

/// Whether a file has the name under which the store writes an object: `FOLDER/OBJECT#NUMBER`.
fn is_unfinished_upload(path: &Path) -> bool {
    let mut parts = path.iter().rev().map(|part| part.to_string_lossy());
    let (Some(file), Some(folder)) = (parts.next(), parts.next()) else { return false };
    let Some((object, number)) = file.split_once('#') else { return false };
    let is_number = !number.is_empty() && number.bytes().all(|digit| digit.is_ascii_digit());
    is_number && Name::parse(&format!("{folder}/{object}")).is_some()
}
