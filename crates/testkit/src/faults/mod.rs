//! The faults in effect, and the decorators that apply them at the server's seams.

mod active;
pub(crate) mod disk;
pub(crate) mod fault;
pub(crate) mod markers;

pub(crate) use active::Faults;
