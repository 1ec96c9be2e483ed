//! The APIs of the group coordinator: membership, offsets, and what operators ask.

pub(crate) mod admin;
pub(crate) mod classic;
pub(crate) mod consumer;
pub(crate) mod offset_fetch;
pub(crate) mod offset_places;
pub(crate) mod offsets;
pub(crate) mod share_state;
pub(crate) mod switched_off;
