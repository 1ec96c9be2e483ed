//! Follows symbolic links, also to places that do not exist while a disk is absent.

use std::path::{Component, Path, PathBuf};

/// Linux follows no more for one path.
const LINKS_MAX: usize = 40;

/// Where an absolute path would lead if its missing directories were created.
pub fn resolved(path: &Path) -> PathBuf {
    follow(PathBuf::new(), path, &mut 0)
}

fn follow(mut reached: PathBuf, path: &Path, links: &mut usize) -> PathBuf {
    for component in path.components().filter(|it| *it != Component::CurDir) {
        if component == Component::ParentDir {
            reached.pop();
        } else if let Some(target) = reached.join(component).read_link().ok().filter(|_| *links < LINKS_MAX) {
            *links += 1;
            reached = follow(reached, &target, links);
        } else {
            reached.push(component);
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_followed_whether_or_not_their_targets_exist() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        for (link, target) in
            [("near", "./absent/disk".into()), ("far", root.join("near")), ("loop", "loop".into())]
        {
            std::os::unix::fs::symlink::<PathBuf, _>(target, root.join(link)).unwrap();
        }
        for (path, expected) in
            [("far/log", "absent/disk/log"), ("near/../other/", "absent/other"), ("loop/log", "loop/log")]
        {
            assert_eq!(resolved(&root.join(path)), root.join(expected));
        }
    }
}
