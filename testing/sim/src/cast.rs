//! The actors of all scenarios. Each works on one broker and on several, and notes in the history what it sees.
//!
//! A scenario chooses their habits. A habit that is off draws no random number, so adding one leaves the saved seeds as they are.

pub(crate) mod borrower;
pub(crate) mod clerk;
pub(crate) mod ending;
pub(crate) mod hoarder;
pub(crate) mod inspector;
pub(crate) mod leaver;
pub(crate) mod operator;
pub(crate) mod pipeline;
pub(crate) mod producer;
mod queries;
pub(crate) mod reader;
pub(crate) mod records;
pub(crate) mod resetter;
pub(crate) mod stage;
pub(crate) mod storekeeper;
pub(crate) mod survivor;
pub(crate) mod teller;
pub(crate) mod writer;
