//! What Linux can tell about whether a file, and the page cache above it, are still the same.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use fencepost_storage::FileIdentity;
use rustix::fs::{AtFlags, CWD, Statx, StatxFlags, StatxTimestamp, statfs, statx};

/// Since Linux 6.8. Unlike the plain mount id and the device number, it is never used again.
const MNT_ID_UNIQUE: StatxFlags = StatxFlags::from_bits_retain(0x4000);
/// The magic numbers of ext4, XFS, Btrfs, F2FS, overlayfs and tmpfs. A file system with a server can lose unsynced writes
/// while it stays mounted, and ZFS can be rolled back.
const LOCAL_FILE_SYSTEMS: [u32; 6] =
    [0xEF53, 0x5846_5342, 0x9123_683E, 0xF2F5_2010, 0x794C_7630, 0x0102_1994];

pub(super) fn of(path: &Path) -> Option<FileIdentity> {
    let wanted = StatxFlags::INO | StatxFlags::BTIME | StatxFlags::CTIME | StatxFlags::MTIME;
    let status = statx(CWD, path, AtFlags::empty(), wanted).ok()?;
    let time = |at: StatxTimestamp| format!("{}.{:09}", at.tv_sec, at.tv_nsec);
    let mut identity = FileIdentity::default();
    // Inode numbers are used again at once.
    identity.inode = format!("{}@{}", status.stx_ino, time(status.stx_btime));
    identity.changed = time(status.stx_ctime);
    identity.is_touched = identity.changed != time(status.stx_mtime);
    identity.boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().map(|id| id.trim().to_owned());
    identity.mount = superblock(&status).or_else(|| unique_mount(path));
    Some(identity)
}

/// ext4 and XFS make a directory in sysfs whenever they mount a device, and sysfs counts its inodes upwards. This number stays
/// the same in a restarted container, whose mounts are all new.
fn superblock(status: &Statx) -> Option<String> {
    let device =
        fs::read_link(format!("/sys/dev/block/{}:{}", status.stx_dev_major, status.stx_dev_minor)).ok()?;
    ["ext4", "xfs"].into_iter().find_map(|kind| {
        let directory = fs::metadata(Path::new("/sys/fs").join(kind).join(device.file_name()?)).ok()?;
        counts_inodes_upwards().then(|| format!("{kind}-{}", directory.ino()))
    })
}

/// Before Linux 4.14, sysfs gave out the lowest free number.
fn counts_inodes_upwards() -> bool {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    release.split('.').take(2).map(|number| number.parse().unwrap_or(0)).ge([4, 14])
}

fn unique_mount(path: &Path) -> Option<String> {
    let is_local = LOCAL_FILE_SYSTEMS.contains(&(statfs(path).ok()?.f_type as u32));
    let mount_id = unique_mount_id(path)?;
    is_local.then(|| format!("mount-{mount_id}"))
}

fn unique_mount_id(path: &Path) -> Option<u64> {
    let status = statx(CWD, path, AtFlags::empty(), MNT_ID_UNIQUE).ok()?;
    (status.stx_mask & MNT_ID_UNIQUE.bits() != 0).then_some(status.stx_mnt_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_in_place_differs_from_a_write() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "a").unwrap();
        assert!(!of(file.path()).unwrap().is_touched);
        file.as_file().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert!(of(file.path()).unwrap().is_touched);
    }
}
