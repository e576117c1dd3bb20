//! Tells which shortcuts the system allows.

use nix::sys::statfs::{
    BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, F2FS_SUPER_MAGIC, FsType, XFS_SUPER_MAGIC, fstatfs,
};
use rustix::io::Errno;
use std::fs;

/// These honour `RWF_DSYNC`, and only this kernel opens their files.
///
/// Others may accept the flag and ignore it, as FUSE does with `direct_io`. overlayfs is missing
/// because any file system may be below it. ext2 and ext3 have the number of ext4.
const KNOWN: [FsType; 4] = [EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC, F2FS_SUPER_MAGIC];

/// Returns whether `file` is on ext4, XFS, Btrfs or F2FS.
pub(super) fn is_known(file: &fs::File) -> bool {
    fstatfs(file).is_ok_and(|found| KNOWN.contains(&found.filesystem_type()))
}

/// Returns whether the kernel, the file system or a seccomp filter may have refused an optional call.
///
/// If the error has another cause, the ordinary call reports it again.
pub(super) const fn is_refusal(error: Errno) -> bool {
    matches!(error, Errno::NOSYS | Errno::OPNOTSUPP | Errno::PERM | Errno::ACCESS | Errno::INVAL)
}
