//! Notes how many entries each transaction index has, because a shortened or missing index looks sound.
//!
//! Each line of the file has a segment's base offset, its bytes and its entries. The file is never synced, and Kafka
//! and older releases leave it as it is. That is safe, because a wrong line only makes a start replay one segment.

use std::collections::BTreeSet;

use fencepost_types::Offset;

use super::Log;
use crate::disk::reserve::WritePriority;
use crate::disk::{DiskResult, unless_shortage};
use crate::file_name::ABORT_COUNTS_FILE;
use crate::segment::Segment;

impl Log {
    /// Brings the file up to date, unless the disk is full.
    pub(super) fn write_abort_counts(&mut self) -> DiskResult<()> {
        let listed = self.segments.iter().filter(|it| it.txn_index.len() > 0);
        let line = |it: &Segment| format!("{} {} {}\n", it.base_offset, it.bytes, it.txn_index.len());
        let text = String::from_iter(listed.map(line));
        if text == self.abort_counts {
            return Ok(());
        }
        unless_shortage(self.check_reserve(WritePriority::Routine).and_then(|()| {
            self.disk.create(&self.path(ABORT_COUNTS_FILE))?.write_at(0, &[text.as_bytes()])?;
            self.abort_counts = text;
            Ok(())
        }))
    }

    /// The positions of the segments whose index has lost entries. A cleaning or a truncation removes entries too, but
    /// only together with batches.
    pub(super) fn short_txn_indexes(&self) -> BTreeSet<usize> {
        let short = |line: &str| {
            let mut words = line.split(' ');
            let base = Offset(words.next()?.parse().ok()?);
            let bytes: u64 = words.next()?.parse().ok()?;
            let entries: usize = words.next()?.parse().ok()?;
            let at = self.segments.binary_search_by_key(&base, |it| it.base_offset).ok()?;
            let segment = &self.segments[at];
            (segment.bytes >= bytes && segment.txn_index.len() < entries).then_some(at)
        };
        self.abort_counts.lines().filter_map(short).collect()
    }
}
