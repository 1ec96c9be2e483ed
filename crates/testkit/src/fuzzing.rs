//! The private parsers, for the targets of `testing/fuzz`.

use crate::error::Error;
use crate::seed::{Seed, parse_acls};

/// Reads a seed file without a broker. Returns each of its rules with the number of ACLs that it stands for, or `None` if it is
/// malformed.
pub fn read_seed(yaml: &str) -> Result<Vec<(String, Option<usize>)>, Error> {
    let mut seed = Seed::default();
    seed.read(yaml)?;
    Ok(seed.acls.iter().map(|rule| (rule.clone(), parse_acls(rule).map(|acls| acls.len()))).collect())
}
