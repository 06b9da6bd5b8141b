//! Suggests a `chown` or `chgrp` command when the server cannot start because a file belongs to
//! another user. This usually happens after root has run a command on the service's files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::process::{getegid, geteuid};
use streamkeeper_server::ServerConfig;
use streamkeeper_storage_log::LOST_AND_FOUND;

/// Levels of a data directory that contain the server's files.
const DEPTH: usize = 2;

/// Returns advice for a startup error, or `None` if file ownership does not explain it. It searches
/// the error's text, because several startup errors keep their cause only as text.
pub(super) fn remedy(error: &str, config: &ServerConfig) -> Option<String> {
    if !error.contains("Permission denied") {
        return None;
    }
    let is_named = |path: &Path| error.contains(&*path.to_string_lossy());
    let tls = &config.tls;
    let secrets = [&config.auth.keys, &tls.tls_key, &tls.tls_cert, &tls.tls_client_ca];
    let is_refused =
        |file: &Path| is_named(file) && is_foreign(file) && fs::File::open(file).is_err();
    if let Some(file) = secrets.into_iter().flatten().find(|file| is_refused(file)) {
        return share(file);
    }
    let dir = &config.storage.data_dir;
    if is_named(dir) && has_foreign_file(dir, DEPTH) { take_over(dir) } else { None }
}

fn share(file: &Path) -> Option<String> {
    let file = quoted(file)?;
    let group = getegid().as_raw();
    Some(format!(
        "The file belongs to another user. As root, run `chgrp {group} {file} && chmod g+r {file}`"
    ))
}

fn take_over(dir: &Path) -> Option<String> {
    let dir = std::path::absolute(dir).ok()?;
    let owner = match dir.parent().filter(|parent| !is_foreign(parent)) {
        // A unit with `DynamicUser` may have another user id at each start.
        Some(parent) => format!("--reference={}", quoted(parent)?),
        None => format!("{}:{}", geteuid().as_raw(), getegid().as_raw()),
    };
    // A directory without a log may contain the files of other programs, which `-R` would change.
    let may_have_log = dir.join("FORMAT").try_exists().unwrap_or(true);
    let chown = if may_have_log || !is_foreign(&dir) { "chown -R" } else { "chown" };
    Some(format!(
        "The data directory or a file in it belongs to another user. As root, run `{chown} {owner} {}`",
        // With a final slash, in case it is a link.
        quoted(&dir.join(""))?
    ))
}

fn has_foreign_file(path: &Path, depth: usize) -> bool {
    if is_foreign(path) {
        return true;
    }
    let Some(depth) = depth.checked_sub(1) else { return false };
    let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries
        .any(|entry| entry.file_name() != LOST_AND_FOUND && has_foreign_file(&entry.path(), depth))
}

fn is_foreign(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.uid() != geteuid().as_raw())
}

fn quoted(path: &Path) -> Option<String> {
    Some(shlex::try_quote(path.to_str()?).ok()?.into_owned())
}
