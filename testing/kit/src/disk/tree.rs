//! Directories and the names in them.

use std::collections::BTreeMap;

use fencepost_storage::{DirEntry, DiskError, DiskErrorKind, DiskResult};
use fencepost_types::Millis;

use super::content::Content;
use super::crash::{Cached, Change, CrashModel, Kept};
use super::io_error;
use crate::rng::Rng;

pub(super) const ROOT: usize = 0;

/// Every file and directory ever created. Removed ones stay, because a handle or a crash can still reach them.
#[derive(Clone)]
pub(super) struct Tree {
    pub(super) files: Vec<Content>,
    pub(super) directories: Vec<Cached<NameChange>>,
}

/// An index into a [`Tree`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Node {
    File(usize),
    Directory(usize),
}

#[derive(Clone)]
pub(super) enum NameChange {
    Link(String, Node),
    Unlink(String),
    Rename(String, Node),
}

impl Tree {
    pub(super) fn new() -> Self {
        Self { files: Vec::new(), directories: vec![Cached::new()] }
    }

    pub(super) fn create(&mut self, path: &str, now: Millis) -> DiskResult<usize> {
        if self.node("create", path).is_ok() {
            let file = self.file("create", path)?;
            self.files[file].truncate(0, now);
            return Ok(file);
        }
        let file = self.files.len();
        self.change("create", path, |name| NameChange::Link(name, Node::File(file)))?;
        self.files.push(Content { bytes: Cached::new(), modified: now });
        Ok(file)
    }

    pub(super) fn create_dir(&mut self, path: &str) -> DiskResult<()> {
        if self.node("create", path).is_ok() {
            return self.directory("create", path).map(drop);
        }
        let node = Node::Directory(self.directories.len());
        self.change("create", path, |name| NameChange::Link(name, node))?;
        self.directories.push(Cached::new());
        Ok(())
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) -> DiskResult<()> {
        // File systems differ in what a crash leaves of a move between directories, so the broker must not rely on one.
        assert_eq!(split(from).0, split(to).0, "a rename stays within one directory");
        let node = self.node("rename", from)?;
        self.change("rename", to, |name| NameChange::Rename(name, node))
    }

    pub(super) fn remove(&mut self, path: &str) -> DiskResult<()> {
        self.file("remove", path)?;
        self.change("remove", path, NameChange::Unlink)
    }

    pub(super) fn remove_dir(&mut self, path: &str) -> DiskResult<()> {
        if !self.directories[self.directory("remove", path)?].current.is_empty() {
            return Err(io_error("remove", path, "directory not empty"));
        }
        self.change("remove", path, NameChange::Unlink)
    }

    fn change(
        &mut self,
        operation: &'static str,
        path: &str,
        change: impl FnOnce(String) -> NameChange,
    ) -> DiskResult<()> {
        let (parent, name) = split(path);
        let parent = self.directory(operation, parent)?;
        self.directories[parent].change(change(name.to_owned()));
        Ok(())
    }

    pub(super) fn crash(&mut self, model: CrashModel, rng: &mut Rng) {
        let mut stack = vec![Node::Directory(ROOT)];
        while let Some(node) = stack.pop() {
            match node {
                Node::File(file) => self.files[file].bytes.crash(model, rng),
                Node::Directory(directory) => {
                    self.directories[directory].crash(model, rng);
                    stack.extend(self.directories[directory].current.values().rev());
                }
            }
        }
    }

    pub(super) fn list(&self, path: &str) -> DiskResult<Vec<DirEntry>> {
        let entry = |(name, node): (&String, &Node)| match *node {
            Node::File(file) => {
                DirEntry { name: name.clone(), is_dir: false, bytes: self.files[file].current().len() as u64 }
            }
            Node::Directory(_) => DirEntry { name: name.clone(), is_dir: true, bytes: 0 },
        };
        Ok(self.directories[self.directory("list", path)?].current.iter().map(entry).collect())
    }

    pub(super) fn paths(&self) -> Vec<String> {
        let files = self.reachable().into_iter().filter(|(_, node)| matches!(node, Node::File(_)));
        files.map(|(path, _)| path).collect()
    }

    pub(super) fn is_durable(&self) -> bool {
        self.reachable().into_values().all(|node| match node {
            Node::File(file) => self.files[file].bytes.is_durable(),
            Node::Directory(directory) => self.directories[directory].is_durable(),
        })
    }

    fn reachable(&self) -> BTreeMap<String, Node> {
        let mut found = BTreeMap::new();
        let mut stack = vec![(String::new(), Node::Directory(ROOT))];
        while let Some((path, node)) = stack.pop() {
            if let Node::Directory(directory) = node {
                let slash = if path.is_empty() { "" } else { "/" };
                let children = self.directories[directory].current.iter();
                stack.extend(children.map(|(name, child)| (format!("{path}{slash}{name}"), *child)));
            }
            found.insert(path, node);
        }
        found
    }

    pub(super) fn file(&self, operation: &'static str, path: &str) -> DiskResult<usize> {
        match self.node(operation, path)? {
            Node::File(file) => Ok(file),
            Node::Directory(_) => Err(io_error(operation, path, "is a directory")),
        }
    }

    pub(super) fn directory(&self, operation: &'static str, path: &str) -> DiskResult<usize> {
        match self.node(operation, path)? {
            Node::Directory(directory) => Ok(directory),
            Node::File(_) => Err(io_error(operation, path, "is not a directory")),
        }
    }

    fn node(&self, operation: &'static str, path: &str) -> DiskResult<Node> {
        if path.is_empty() {
            return Ok(Node::Directory(ROOT));
        }
        let (parent, name) = split(path);
        let node = self.directories[self.directory(operation, parent)?].current.get(name).copied();
        node.ok_or_else(|| {
            DiskError::new(DiskErrorKind::NotFound, operation, path, "no such file or directory")
        })
    }
}

impl Change for NameChange {
    type State = BTreeMap<String, Node>;

    fn apply(&self, names: &mut Self::State) {
        match self {
            Self::Link(name, node) => names.insert(name.clone(), *node),
            Self::Unlink(name) => names.remove(name),
            Self::Rename(name, node) => {
                // Found by node and not by its old name, because a crash may have lost an earlier rename.
                names.retain(|_, other| other != node);
                names.insert(name.clone(), *node)
            }
        };
    }

    fn apply_some(pending: &[Self], names: &mut Self::State, model: CrashModel, rng: &mut Rng) {
        let (kept, prefix) = (rng.pick(model.names), rng.up_to(pending.len()));
        for (at, change) in pending.iter().enumerate() {
            let survives = match kept {
                Kept::Nothing => false,
                Kept::All => true,
                Kept::Prefix => at < prefix,
                Kept::Any => rng.permille(500),
            };
            if survives {
                change.apply(names);
            }
        }
    }
}

/// The parent directory and the name within it.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}
