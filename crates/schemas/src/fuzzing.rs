//! The decoders without a registry, for `testing/fuzz`.

use fencepost_inspect::decoding::Found;

use crate::client::Sources;

/// A schema from its text and from those that it refers to by name.
pub fn compile(format: &str, root: &str, references: &[(&str, &str)]) -> Found {
    let references = references.iter().map(|(name, text)| (name.to_string(), text.to_string())).collect();
    crate::cache::compile(&Sources { format: format.to_owned(), root: root.to_owned(), references })
}
