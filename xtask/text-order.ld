/* Sorts the Rust functions by name. The instances of a generic function then lie together, so the executable compresses better.
   The hot functions have a section of their own, and keep the order of the profile.
   Cargo does not watch this file. After a change, touch crates/fencepost/src/main.rs. */
OVERWRITE_SECTIONS {
  .text : { *(SORT_BY_NAME(.text._R*)) }
}
