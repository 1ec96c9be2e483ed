//! What only several threads can show.
#![cfg(debug_assertions)]

mod logs;
mod schedules;
mod sharing;
