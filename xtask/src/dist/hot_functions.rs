//! Checks that the patterns of `hot-functions.txt` still find their functions. The linker ignores one that does not.

use std::fs;

use anyhow::{Context, Result, ensure};
use object::read::elf::ElfFile64;
use object::{Endianness, Object as _, ObjectSection as _, ObjectSymbol as _};
use regex::Regex;

use crate::workspace;

const LIST: &str = "crates/fencepost/hot-functions.txt";
/// Any edit can change what is inlined, and a few scattered functions cost little.
const STALE_PERCENT_MAX: usize = 5;

/// Returns how many match, as a sentence.
pub(super) fn check(executable: &ElfFile64<Endianness>) -> Result<String> {
    let section = executable.section_by_name(".text.hot").context("the linker has ordered no function")?;
    let ordered = executable.symbols().filter(|symbol| symbol.section_index() == Some(section.index()));
    let names = ordered.map(|symbol| symbol.name()).collect::<Result<Vec<_>, _>>()?;
    judge(&fs::read_to_string(workspace::root().join(LIST))?, &names)
}

fn judge(list: &str, names: &[&str]) -> Result<String> {
    let patterns: Vec<&str> = list.lines().filter(|line| line.starts_with("_R")).collect();
    let mut stale = 0;
    for pattern in &patterns {
        let pattern = Regex::new(&format!("^{}$", pattern.replace('*', "[!-~]*")))?;
        stale += usize::from(!names.iter().any(|name| pattern.is_match(name)));
    }
    let line = format!("{} of the {} patterns of {LIST} match", patterns.len() - stale, patterns.len());
    ensure!(stale * 100 <= patterns.len() * STALE_PERCENT_MAX, "only {line}; run `cargo xtask bench layout`");
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::judge;

    #[test]
    fn a_renamed_function_is_noticed() {
        let list = "# heading\n_RNv*4read\n_RNv*5write*\n";
        assert!(judge(list, &["_RNvCs1_4read", "_RNvCs1_5write"]).unwrap().starts_with("2 of the 2"));
        let stale = judge(list, &["_RNvCs1_4read2", "_RNvCs1_5write"]).unwrap_err();
        assert!(stale.to_string().starts_with("only 1 of the 2"));
    }
}
