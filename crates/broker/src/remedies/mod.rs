//! Remedies for clients that cannot be changed; see `docs/design/remedies.md`.

pub(crate) mod departures;
pub(crate) mod inquiry;
pub(crate) mod trailing_markers;
