//! The forms for any Unix system. Those for Linux document what each function is for.

use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::{Identity, Status};

impl Status {
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        file.metadata().map(Self::from_metadata)
    }

    pub(crate) fn at(path: &Path) -> io::Result<Self> {
        fs::metadata(path).map(Self::from_metadata)
    }

    fn from_metadata(metadata: Metadata) -> Self {
        Self { identity: Identity::of(&metadata), links: metadata.nlink(), size: metadata.len() }
    }
}

pub(crate) fn read_cached(_: &File, _buffer: &mut [u8], _offset: u64) -> io::Result<usize> {
    Err(ErrorKind::WouldBlock.into())
}

pub(crate) fn will_read(_: &File, _offset: u64, _length: u64) {}

pub(crate) fn allocate(_: &File, _length: u64) -> io::Result<bool> {
    Ok(false)
}

pub(crate) fn is_mount_root(_dir: &Path) -> io::Result<Option<bool>> {
    Ok(None)
}

pub(crate) fn lock_scope(file: &File) -> io::Result<String> {
    Ok(format!("device {}", file.metadata()?.dev()))
}
