//! Where a log may lack offsets, which decides the order that its batches must have.

use fencepost_types::Offset;

use super::Log;
use crate::batch_order::Gaps;
use crate::fetched::BATCH_OFFSETS_MAX;
use crate::file_name::OFFSET_MAX;

/// Maximum number of offsets in a segment, because index entries hold 31-bit relative offsets.
pub(super) const SEGMENT_OFFSETS_MAX: i64 = i32::MAX as i64 + 1;

impl Log {
    /// The offset (inclusive) up to which Kafka's cleaner may have left gaps; `None` if the log was never cleaned. For
    /// a compacted log it is unbounded, because a crash may precede the checkpoint. Otherwise it is the cleaner
    /// checkpoint, which covers a policy that has since changed. A follower copies the gaps of its leader's cleaner.
    pub(super) fn cleaned_end(&self) -> Option<Offset> {
        let is_anywhere = self.config.cleanup_policy.compact || self.config.is_replicated;
        is_anywhere.then_some(Offset(OFFSET_MAX)).or(self.cleaner_checkpoint)
    }

    /// Whether offsets are missing between a segment that ends at `end` and the next at `base`. A follower rolls at its log
    /// end, except before a batch that is too far ahead for a segment that starts there.
    pub(super) fn is_gap(&self, end: Offset, base: Offset) -> bool {
        let is_leap = base.0 - end.0 > SEGMENT_OFFSETS_MAX - i64::from(BATCH_OFFSETS_MAX);
        base > end && !(is_leap && self.config.is_replicated)
    }

    /// The allowed gaps and end bound of the segment at `at`. The next segment's base offset is the bound only if
    /// everything below it was durable, because a crash can otherwise bring back a truncated segment. In the last
    /// segment no gap may extend past `durable_end`: such a jump means a corrupt base offset, unless a leader sent it.
    pub(super) fn gaps_of(&self, at: usize, durable_end: Offset) -> Gaps {
        let next = self.segments.get(at + 1).map(|next| next.base_offset);
        self.gaps_between(self.segments[at].base_offset, next, durable_end)
    }

    /// [`Self::gaps_of`] a segment with this base offset, and that of the next.
    pub(super) fn gaps_between(&self, base: Offset, next: Option<Offset>, durable_end: Offset) -> Gaps {
        let cleaned_end = self.cleaned_end();
        let is_active = next.is_none() && base < durable_end && !self.config.is_replicated;
        let next_base = next.filter(|next| *next <= durable_end);
        Gaps {
            cleaned_end: if is_active { cleaned_end.map(|end| end.min(durable_end)) } else { cleaned_end },
            end_bound: next_base.unwrap_or(Offset(base.0.saturating_add(SEGMENT_OFFSETS_MAX))),
        }
    }
}
