//! The bytes of one file, and how writes tear.

use fencepost_types::Millis;

use super::crash::{Cached, Change, CrashModel, Kept};
use crate::rng::Rng;

const SECTOR_BYTES: usize = 512;

#[derive(Clone)]
pub(super) struct Content {
    pub(super) bytes: Cached<Edit>,
    pub(super) modified: Millis,
}

#[derive(Clone)]
pub(super) enum Edit {
    Write { position: usize, bytes: Vec<u8> },
    Truncate { bytes: usize },
}

impl Content {
    pub(super) fn write(&mut self, position: u64, bytes: Vec<u8>, now: Millis) {
        if !bytes.is_empty() {
            self.complete_last_sector();
            let dropped = self.dropped_before(position as usize);
            let position = position as usize - dropped.len();
            let bytes = if dropped.is_empty() { bytes } else { [dropped, &bytes].concat() };
            self.bytes.change(Edit::Write { position, bytes });
            self.modified = now;
        }
    }

    /// A failed sync can leave the length inside a sector, but the sector itself was written whole. A later write may uncover it.
    fn complete_last_sector(&mut self) {
        let length = self.bytes.durable.len();
        let end = length.next_multiple_of(SECTOR_BYTES).min(self.bytes.current.len());
        if self.bytes.is_synced() && length < end {
            self.bytes.durable.extend_from_slice(&self.bytes.current[length..end]);
        }
    }

    /// The start of the sector with `position`, if a failed sync has dropped it. A write makes its whole sector dirty again.
    fn dropped_before(&self, position: usize) -> &[u8] {
        let range = position - position % SECTOR_BYTES..position;
        let is_dropped =
            |cached: &&[u8]| self.bytes.is_synced() && self.bytes.durable.get(range.clone()) != Some(cached);
        self.bytes.current.get(range.clone()).filter(is_dropped).unwrap_or_default()
    }

    pub(super) fn truncate(&mut self, bytes: u64, now: Millis) {
        self.bytes.change(Edit::Truncate { bytes: bytes as usize });
        self.modified = now;
    }

    pub(super) fn flip(&mut self, position: usize, mask: u8) {
        self.bytes.current[position] ^= mask;
        if let Some(byte) = self.bytes.durable.get_mut(position) {
            *byte ^= mask;
        }
    }

    pub(super) fn current(&self) -> &[u8] {
        &self.bytes.current
    }
}

impl Change for Edit {
    type State = Vec<u8>;

    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Self::Write { position, bytes } => write(content, *position, bytes),
            Self::Truncate { bytes } => content.resize(*bytes, 0),
        }
    }

    fn apply_some(pending: &[Self], content: &mut Vec<u8>, model: CrashModel, rng: &mut Rng) {
        if rng.one_in(model.mixed_sectors_one_in) {
            return mix_sectors(pending, content, rng);
        }
        match rng.pick(model.writes) {
            Kept::Nothing => {}
            Kept::All => pending.iter().for_each(|edit| edit.apply(content)),
            Kept::Prefix => {
                let (whole, rest) = pending.split_at(rng.up_to(pending.len()));
                whole.iter().for_each(|edit| edit.apply(content));
                if let Some(edit) = rest.first() {
                    edit.tear(rng, |position, bytes| write(content, position, bytes));
                }
            }
            Kept::Any => keep_any(pending, content, rng),
        }
    }
}

impl Edit {
    /// Passes the surviving pieces of a write to `keep`: the write up to any byte, or any subset of its sectors.
    fn tear(&self, rng: &mut Rng, mut keep: impl FnMut(usize, &[u8])) {
        let Self::Write { position, bytes } = self else { return };
        if rng.permille(500) {
            return keep(*position, &bytes[..rng.up_to(bytes.len())]);
        }
        let mut from = 0;
        while from < bytes.len() {
            let to = bytes.len().min(from + SECTOR_BYTES - (position + from) % SECTOR_BYTES);
            if rng.permille(500) {
                keep(position + from, &bytes[from..to]);
            }
            from = to;
        }
    }
}

/// Keeps any subset of the edits, each perhaps torn. The cache writes back whole sectors, so a piece that survives brings along
/// what else its sectors held at that moment. Only the file's length can end inside a sector.
fn keep_any(pending: &[Edit], content: &mut Vec<u8>, rng: &mut Rng) {
    let (mut cache, mut length) = (content.clone(), content.len());
    for edit in pending {
        edit.apply(&mut cache);
        let mut keep = |position: usize, bytes: &[u8]| {
            let (start, end) = (position - position % SECTOR_BYTES, position + bytes.len());
            write(content, start, &cache[start..end.next_multiple_of(SECTOR_BYTES).min(cache.len())]);
            length = length.max(end);
        };
        match (rng.below(3), edit) {
            (0, _) => {}
            (1, Edit::Write { position, bytes }) => keep(*position, bytes),
            (1, Edit::Truncate { bytes }) => {
                edit.apply(content);
                length = *bytes;
            }
            (_, _) => edit.tear(rng, keep),
        }
    }
    content.truncate(length);
}

/// Takes the length, and each sector, from any version that the file has had since its last sync.
fn mix_sectors(pending: &[Edit], content: &mut Vec<u8>, rng: &mut Rng) {
    let mut versions = vec![content.clone()];
    for edit in pending {
        edit.apply(content);
        versions.push(content.clone());
    }
    let mut any_version = || &versions[rng.up_to(pending.len())];
    *content = vec![0; any_version().len()];
    for (number, sector) in content.chunks_mut(SECTOR_BYTES).enumerate() {
        read(any_version(), number * SECTOR_BYTES, sector);
    }
}

fn write(content: &mut Vec<u8>, position: usize, bytes: &[u8]) {
    if content.len() < position {
        content.resize(position, 0);
    }
    let (inside, beyond) = bytes.split_at(bytes.len().min(content.len() - position));
    content[position..position + inside.len()].copy_from_slice(inside);
    content.extend_from_slice(beyond);
}

/// Fills `buffer` as far as the content reaches; returns the number of bytes.
pub(super) fn read(content: &[u8], position: usize, buffer: &mut [u8]) -> usize {
    let rest = content.get(position..).unwrap_or_default();
    let count = rest.len().min(buffer.len());
    buffer[..count].copy_from_slice(&rest[..count]);
    count
}
