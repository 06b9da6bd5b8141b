//! Gives a finished file or directory its name, so that it survives a power loss.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Syncs `from` with everything in it, renames it, and syncs the new name.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    rename_with(from, to, &mut |path| File::open(path)?.sync_all())
}

type SyncPath<'a> = &'a mut dyn FnMut(&Path) -> io::Result<()>;

fn rename_with(from: &Path, to: &Path, sync: SyncPath<'_>) -> io::Result<()> {
    sync_tree(from, sync)?;
    fs::rename(from, to)?;
    sync(to.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new(".")))
}

fn sync_tree(path: &Path, sync: SyncPath<'_>) -> io::Result<()> {
    if fs::symlink_metadata(path)?.is_dir() {
        fs::read_dir(path)?.try_for_each(|entry| sync_tree(&entry?.path(), sync))?;
    }
    sync(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_is_synced_before_the_rename_and_the_name_after_it() {
        let home = tempfile::tempdir().expect("a directory");
        let (from, to) = (home.path().join("partial"), home.path().join("copy"));
        fs::create_dir_all(from.join("journal")).expect("directories");
        fs::write(from.join("journal/0"), "data").expect("a file");
        let failed = rename_with(&from, &to, &mut |_| Err(io::ErrorKind::StorageFull.into()));
        assert!(failed.is_err() && !to.exists());

        let mut synced = Vec::new();
        let mut note = |path: &Path| {
            synced.push((path.to_owned(), to.exists()));
            Ok(())
        };
        rename_with(&from, &to, &mut note).expect("renamed");
        let before = [from.join("journal/0"), from.join("journal"), from].map(|path| (path, false));
        assert_eq!(synced[..3], before);
        assert_eq!(synced[3..], [(home.path().to_owned(), true)]);
    }
}
