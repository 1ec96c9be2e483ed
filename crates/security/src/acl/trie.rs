//! A radix tree whose clones share their nodes. A change copies only the nodes on the path of its key.
//!
//! No key is a prefix of another, so values are in the leaves. Nothing here recurses, because the keys decide the depth.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::{iter, mem};

/// A map from byte strings that is searched a byte at a time.
#[derive(Clone)]
pub(super) struct Trie<V>(Arc<Node<V>>);

/// A leaf with a value, or a node with at least two children. Only the root may have fewer.
#[derive(Clone)]
struct Node<V> {
    /// What all keys below have in common, after the byte that selects this node.
    label: Box<[u8]>,
    /// Sorted by their byte.
    children: Vec<(u8, Arc<Node<V>>)>,
    value: Option<V>,
}

/// The keys that begin with the bytes read so far. After the first byte there is at least one.
pub(super) struct Cursor<'a, V> {
    node: &'a Node<V>,
    /// The part of the node's label that is not read yet.
    label: &'a [u8],
}

impl<V> Default for Trie<V> {
    fn default() -> Self {
        Self(Arc::new(Node::new(&[], None)))
    }
}

impl<V: Clone> Trie<V> {
    /// Adds a new key. Panics if it is a prefix of another.
    pub(super) fn insert(&mut self, mut key: &[u8], value: V) {
        let mut node = Arc::make_mut(&mut self.0);
        loop {
            let common = iter::zip(&node.label, key).take_while(|(ours, new)| ours == new).count();
            if common < node.label.len() {
                node.split(common);
            }
            let byte = key[common];
            key = &key[common + 1..];
            match node.find(byte) {
                Ok(at) => node = Arc::make_mut(&mut node.children[at].1),
                Err(at) => return node.children.insert(at, (byte, Arc::new(Node::new(key, Some(value))))),
            }
        }
    }

    /// Removes a key, which must be present.
    pub(super) fn remove(&mut self, key: &[u8]) {
        let (mut node, mut depth) = (Arc::make_mut(&mut self.0), 0);
        loop {
            let at = node.find(key[depth]).expect("the key is present");
            if node.children[at].1.value.is_some() {
                node.children.remove(at);
                break;
            }
            node = Arc::make_mut(&mut node.children[at].1);
            depth += 1 + node.label.len();
        }
        if depth > 0 && node.children.len() == 1 {
            let (byte, only) = node.children.remove(0);
            let label = [&node.label[..], &[byte], &only.label[..]].concat();
            *node = Arc::unwrap_or_clone(only);
            node.label = label.into();
        }
    }

    /// All keys.
    pub(super) fn root(&self) -> Cursor<'_, V> {
        self.0.cursor()
    }
}

impl<V> Node<V> {
    fn new(label: &[u8], value: Option<V>) -> Self {
        Self { label: label.into(), children: Vec::new(), value }
    }

    /// Keeps `length` bytes of the label, and moves everything else into a child.
    fn split(&mut self, length: usize) {
        let parent = Self::new(&self.label[..length], None);
        let mut child = mem::replace(self, parent);
        let byte = child.label[length];
        child.label = child.label[length + 1..].into();
        self.children.push((byte, Arc::new(child)));
    }

    fn find(&self, byte: u8) -> Result<usize, usize> {
        self.children.binary_search_by_key(&byte, |(byte, _)| *byte)
    }

    fn cursor(&self) -> Cursor<'_, V> {
        Cursor { node: self, label: &self.label }
    }
}

impl<V> Drop for Node<V> {
    fn drop(&mut self) {
        while let Some((_, child)) = self.children.pop() {
            if let Some(mut child) = Arc::into_inner(child) {
                self.children.append(&mut child.children);
            }
        }
    }
}

impl<V> Clone for Cursor<'_, V> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<V> Copy for Cursor<'_, V> {}

impl<'a, V> Cursor<'a, V> {
    /// The keys that continue with `byte`.
    pub(super) fn step(self, byte: u8) -> Option<Self> {
        match self.label {
            [next, label @ ..] => (*next == byte).then_some(Self { label, ..self }),
            [] => self.node.find(byte).ok().map(|at| self.node.children[at].1.cursor()),
        }
    }

    /// The keys that continue with `bytes`.
    pub(super) fn descend(self, bytes: impl IntoIterator<Item = u8>) -> Option<Self> {
        bytes.into_iter().try_fold(self, Self::step)
    }

    /// This cursor, and the one after each of `bytes` as long as there is one.
    pub(super) fn path(self, mut bytes: impl Iterator<Item = u8>) -> impl Iterator<Item = Self> {
        iter::successors(Some(self), move |cursor| cursor.step(bytes.next()?))
    }

    /// The value of the least key.
    pub(super) fn first(self) -> Option<&'a V> {
        iter::successors(Some(self.node), |node| Some(&*node.children.first()?.1)).last()?.value.as_ref()
    }

    /// The value of the least key above those that continue with `bytes`. At least one key must do so.
    pub(super) fn first_after(mut self, bytes: impl Iterator<Item = u8>) -> Option<&'a V> {
        let mut next = None;
        for byte in bytes {
            if self.label.is_empty() {
                next = self.node.children.get(self.node.find(byte).ok()? + 1).or(next);
            }
            self = self.step(byte)?;
        }
        next?.1.cursor().first()
    }

    /// The values, in order of key.
    pub(super) fn values(self) -> impl Iterator<Item = &'a V> {
        let mut stack = Vec::from([self.node]);
        let nodes = iter::from_fn(move || {
            let node = stack.pop()?;
            stack.extend(node.children.iter().rev().map(|(_, child)| &**child));
            Some(node)
        });
        nodes.filter_map(|node| node.value.as_ref())
    }
}
