//! Regular expressions in the dialect of RE2J, which Kafka uses for topic subscriptions and transactional id filters.
//!
//! A pattern is translated to the syntax of the `regex` crate, which does the matching.

#![no_std]

extern crate alloc;

mod translate;

use alloc::format;
use alloc::string::{String, ToString};

use regex::{Regex, RegexBuilder};

pub use translate::Alphabet;

/// An expression that whole names are held against, in time linear in the name.
#[derive(Clone, Debug)]
pub struct NamePattern(Regex);

impl NamePattern {
    /// Reads `pattern` as RE2J does.
    ///
    /// # Errors
    /// Why it is no expression, or that it is too large.
    ///
    /// Source: KIP-848, KIP-1152.
    pub fn new(pattern: &str, alphabet: Alphabet) -> Result<Self, String> {
        let translated = translate::translate(pattern, alphabet)?;
        let build = |pattern: &str| {
            let built = RegexBuilder::new(pattern).size_limit(alphabet.compiled_bytes_max()).build();
            built.map_err(|error| error.to_string())
        };
        // As it stands first, so that a bracket of ours closes none of theirs.
        build(&translated)?;
        build(&format!(r"\A(?:{translated})\z")).map(Self)
    }

    /// Whether it is the whole of `name` that matches.
    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

#[cfg(test)]
mod tests;
