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
