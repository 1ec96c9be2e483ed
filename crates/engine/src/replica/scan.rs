//! Reading a whole log, to rebuild state from it.

use fencepost_records::{Batch, Batches};
use fencepost_types::{ErrorCode, Offset};

use super::Replica;

/// The log is read in pieces of this size. A larger batch is read whole.
const LOAD_BYTES: usize = 4 << 20;

impl Replica {
    /// Visits every batch from `from`, or from the log start offset if that is higher, holding the lock throughout.
    ///
    /// Errors: the first error of `visit` or of the disk; `CORRUPT_MESSAGE` if the batches do not lead to the log's end.
    pub fn for_each_batch(
        &self,
        from: Offset,
        mut visit: impl FnMut(&Batch) -> Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let state = self.state.lock();
        let end = state.log.log_end_offset();
        let mut at = state.log.log_start_offset().max(from);
        let mut previous = None;
        while at < end {
            let slice = state.log.read(at, LOAD_BYTES, end, true).map_err(|error| error.code())?;
            if slice.next_offset <= at {
                // A wrong offset in a header hides the rest of the log, and partial state is worse than none.
                tracing::error!(partition = %self.name, offset = %at, %end, "a log cannot be read to its end");
                return Err(ErrorCode::CorruptMessage);
            }
            for batch in Batches::new(slice.records) {
                let batch = batch.map_err(|_| ErrorCode::CorruptMessage)?;
                let (base, last) = (batch.header().base_offset, batch.header().last_offset());
                // A duplicate of the previous batch is harmless, and recovery keeps it.
                let is_repeated = previous == Some((base, last));
                if (last < at && !is_repeated) || last >= end || base > last {
                    tracing::error!(partition = %self.name, offset = %base, %end, "a batch has offsets that are out of order or out of range");
                    return Err(ErrorCode::CorruptMessage);
                }
                visit(&batch)?;
                previous = Some((base, last));
                at = last.plus(1);
            }
            at = at.max(slice.next_offset);
        }
        Ok(())
    }
}
