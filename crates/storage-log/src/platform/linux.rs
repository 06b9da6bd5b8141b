//! The calls that only Linux has.

use std::fs::{self, File};
use std::io::{self, ErrorKind, IoSliceMut};
use std::num::NonZero;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{
    Advice, AtFlags, CWD, FallocateFlags, StatxAttributes, StatxFlags, fadvise, fallocate, fstatfs,
    makedev, statx,
};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

use super::{Identity, Status};

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The types of file system whose locks all processes see, as `statfs` reports them: ext4, XFS,
/// Btrfs, ZFS, F2FS, tmpfs and overlayfs.
const LOCAL_FILE_SYSTEMS: [u32; 7] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, 0xf2f5_2010, 0x0102_1994, 0x794c_7630];

/// Avoids `metadata`, because that also requests timestamps. On Linux 6.13 and later, the next
/// write then stores a new timestamp, and a write with its sync takes 50 % longer.
impl Status {
    pub(crate) fn of(file: &File) -> io::Result<Self> {
        Self::ask(file, Path::new(""), AtFlags::EMPTY_PATH)
    }

    pub(crate) fn at(path: &Path) -> io::Result<Self> {
        Self::ask(CWD, path, AtFlags::empty())
    }

    fn ask(from: impl AsFd, path: &Path, flags: AtFlags) -> io::Result<Self> {
        let wanted = StatxFlags::INO | StatxFlags::NLINK | StatxFlags::SIZE;
        let found = statx(from, path, flags, wanted)?;
        let device = makedev(found.stx_dev_major, found.stx_dev_minor);
        let identity = Identity { device, inode: found.stx_ino };
        Ok(Self { identity, links: found.stx_nlink.into(), size: found.stx_size })
    }
}

/// Reads data from the page cache. Fails with [`ErrorKind::WouldBlock`] if the data is not there,
/// or if the file system lacks this information.
pub(crate) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    let buffers = &mut [IoSliceMut::new(buffer)];
    preadv2(file, buffers, offset, ReadWriteFlags::NOWAIT).map_err(|error| match error {
        Errno::OPNOTSUPP | Errno::NOSYS => ErrorKind::WouldBlock.into(),
        error => error.into(),
    })
}

/// Announces a read. This is only advice, so errors do not matter.
pub(crate) fn will_read(file: &File, offset: u64, length: u64) {
    _ = fadvise(file, offset, NonZero::new(length), Advice::WillNeed);
}

/// Extends a file with allocated blocks, without writing them. Returns `false` if the system has no
/// such call. Fails with [`ErrorKind::Unsupported`] if the file system reserves no space.
pub(crate) fn allocate(file: &File, length: u64) -> io::Result<bool> {
    fallocate(file, FallocateFlags::empty(), 0, length)?;
    // ZFS reports success and allocates nothing.
    let allocated = file.metadata()?.blocks().saturating_mul(BLOCK_BYTES);
    if allocated >= length { Ok(true) } else { Err(ErrorKind::Unsupported.into()) }
}

/// Whether something is mounted on a directory; `None` if the system does not report that.
pub(crate) fn is_mount_root(dir: &Path) -> io::Result<Option<bool>> {
    let found = statx(CWD, dir, AtFlags::empty(), StatxFlags::empty())?;
    let is_known = found.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT);
    Ok(is_known.then(|| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)))
}

/// Names the processes that are sure to see a lock on this file. On a local disk these are all
/// processes, and the name is empty. Elsewhere, they are those that use the same mount.
pub(crate) fn lock_scope(file: &File) -> io::Result<String> {
    if LOCAL_FILE_SYSTEMS.contains(&(fstatfs(file)?.f_type as u32)) {
        return Ok(String::new());
    }
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    Ok(format!("device {} of boot {}", file.metadata()?.dev(), boot.trim()))
}
