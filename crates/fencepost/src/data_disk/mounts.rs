//! The mount points in the kernel's table and in fstab.
//!
//! Source: proc_pid_mountinfo(5), fstab(5).

use std::collections::BTreeMap;
use std::path::PathBuf;

struct Mount<'a> {
    parent: &'a str,
    device: &'a str,
    /// The directory of the file system that appears at `point`.
    root: PathBuf,
    point: PathBuf,
}

impl Mount<'_> {
    /// Whether this mount shows the very directory that it covers.
    fn repeats(&self, parent: &Self) -> bool {
        let covered = self.point.strip_prefix(&parent.point).map(|rest| parent.root.join(rest));
        self.device == parent.device && covered.is_ok_and(|it| it == self.root)
    }
}

/// Where something is mounted. A unit's sandbox mounts each writable directory on itself, which does not count.
pub fn mounted(mountinfo: &str) -> Vec<PathBuf> {
    let mounts: BTreeMap<_, _> = mountinfo.lines().filter_map(parse).collect();
    let is_real = |it: &&Mount| !mounts.get(it.parent).is_some_and(|parent| it.repeats(parent));
    mounts.values().filter(is_real).map(|it| it.point.clone()).chain(["/".into()]).collect()
}

/// The mount points that the text of an fstab lists. A directory that is bound to itself does not count here either.
pub fn listed(fstab: &str) -> Vec<PathBuf> {
    let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    let point = |line: &str| {
        let mut paths = line.split_whitespace().map(unescaped);
        let source = paths.next()?;
        paths.next().filter(|point| *point != source)
    };
    entries.filter_map(point).collect()
}

fn parse(line: &str) -> Option<(&str, Mount<'_>)> {
    let fields: Vec<_> = line.split(' ').collect();
    let [id, parent, device, root, point, ..] = fields[..] else { return None };
    Some((id, Mount { parent, device, root: unescaped(root), point: unescaped(point) }))
}

fn unescaped(path: &str) -> PathBuf {
    path.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `ReadWritePaths=` makes a mount point of a directory whose disk is absent.
    #[test]
    fn a_directory_that_is_mounted_on_itself_is_no_disk() {
        let table = "1 1 8:1 /@ / ro - btrfs /dev/sda1 rw\n\
                     2 1 8:1 /@/absent /absent rw - btrfs /dev/sda1 rw\n\
                     3 1 8:1 /@data /subvolume rw - btrfs /dev/sda1 rw\n\
                     4 1 8:17 / /big\\040disk ro - xfs /dev/sdb1 rw\n\
                     5 4 8:17 /logs /big\\040disk/logs rw - xfs /dev/sdb1 rw\n";
        assert_eq!(mounted(table), ["/subvolume", "/big disk", "/"].map(PathBuf::from));
        assert_eq!(
            listed("/data /data/ none bind,noexec\n/big/logs /logs none bind"),
            [PathBuf::from("/logs")]
        );
    }

    /// A disk that was given up often stays in the file as a comment.
    #[test]
    fn comments_in_fstab_are_skipped() {
        assert_eq!(listed(" #LABEL=a /old xfs\n\nLABEL=b\t/new/  xfs nofail\n"), [PathBuf::from("/new")]);
    }
}
