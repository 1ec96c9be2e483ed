//! Checks that the packs of a point have all of each log (BK6).

use std::collections::BTreeMap;

use crate::error::{Error, Result};
use crate::format::contents::{Chain, Contents, LogId};
use crate::format::pack::Piece;

/// For each chain's id, its log and the end of the pieces so far.
pub(crate) struct Coverage<'a>(BTreeMap<u64, (LogId, &'a Chain, i64)>);

impl<'a> Coverage<'a> {
    pub(crate) fn of(contents: &'a Contents) -> Self {
        Self(
            contents
                .chains
                .iter()
                .map(|(log, chain)| (chain.id, (*log, chain, chain.start_offset)))
                .collect(),
        )
    }

    /// Takes the next piece in the order of the packs. Returns its log, if the point needs it.
    pub(crate) fn take(&mut self, piece: &Piece) -> Result<Option<LogId>> {
        let Some((log, chain, reached)) = self.0.get_mut(&piece.chain) else { return Ok(None) };
        if piece.end_offset <= chain.start_offset {
            return Ok(None);
        }
        if piece.from_offset.max(chain.start_offset) != *reached {
            return Err(lack(*log, *reached));
        }
        *reached = piece.end_offset;
        Ok(Some(*log))
    }

    pub(crate) fn finish(self) -> Result<()> {
        let short = self.0.into_values().find(|(_, chain, reached)| *reached != chain.end_offset);
        short.map_or(Ok(()), |(log, _, reached)| Err(lack(log, reached)))
    }
}

fn lack(log: LogId, offset: i64) -> Error {
    Error::Damage(format!("the point lacks offset {offset} of the log {}", String::from(log)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_needs_each_offset_above_its_start_once() {
        let log = LogId { topic_id: fencepost_types::Uuid::ZERO, partition: 0 };
        let chain = Chain { start_offset: 5, end_offset: 9, ..Chain::default() };
        let contents = Contents { chains: [(log, chain)].into(), ..Contents::default() };
        let is_whole = |ranges: &[(i64, i64)]| {
            let mut coverage = Coverage::of(&contents);
            let mut pieces = ranges.iter().map(|&(from_offset, end_offset)| Piece {
                chain: 0,
                from_offset,
                end_offset,
                bytes: 1,
            });
            pieces.all(|piece| coverage.take(&piece).is_ok()) && coverage.finish().is_ok()
        };
        assert!(is_whole(&[(0, 2), (4, 7), (7, 9)]));
        for wrong in [&[(6, 9)][..], &[(4, 7)], &[(4, 7), (8, 9)], &[(4, 7), (4, 9)], &[(4, 10)]] {
            assert!(!is_whole(wrong), "{wrong:?}");
        }
    }
}
