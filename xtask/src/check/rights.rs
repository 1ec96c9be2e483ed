//! Every API of the schema has a row in the broker's table, and each row lists rights or says `public`. The table in
//! `docs/rights.md` is made from the same rows.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use regex::Regex;

use crate::{sections, workspace};

const TABLE: &str = "crates/broker/src/api/dispatch.rs";
const SCHEMA: &str = "crates/protocol/schema/schema.txt";
const PAGE: &str = "docs/rights.md";

/// Fails if a row is missing or incomplete, or if the page is stale.
pub fn check() -> Result<()> {
    let section = render(&read(TABLE)?, &read(SCHEMA)?)?;
    ensure!(read(PAGE)?.contains(&section), "the rights in {PAGE} are stale, run `cargo xtask codegen`");
    Ok(())
}

/// Writes the section of the page.
pub fn write_page() -> Result<()> {
    sections::write(PAGE, "rights", &render(&read(TABLE)?, &read(SCHEMA)?)?)
}

fn read(path: &'static str) -> Result<String> {
    fs::read_to_string(workspace::root().join(path)).context(path)
}

fn render(table: &str, schema: &str) -> Result<String> {
    let request = Regex::new(r"(?m)^request \d+ (\w+)Request ")?;
    let mut missing: BTreeSet<_> = request.captures_iter(schema).map(|hit| hit[1].to_owned()).collect();
    let row = Regex::new(
        r"(?m)^    (\w+): [^,]+,[^,]+,\s*(public)?\s*(?:needs \[([^\]]+)\])?\s*(?:asks \[([^\]]+)\])?\s*=>",
    )?;
    let (right, word) = (Regex::new(r"(\w+)\((\w+)\)")?, Regex::new("([a-z])([A-Z])")?);
    let cell = |list: Option<regex::Match<'_>>| {
        let rights = right.captures_iter(list.map_or("", |list| list.as_str())).map(|hit| {
            let (kind, operation) =
                (word.replace_all(&hit[1], "$1 $2"), word.replace_all(&hit[2], "${1}_$2"));
            format!("{} on {}", operation.to_uppercase(), kind.to_lowercase())
        });
        rights.collect::<Vec<_>>().join(", ")
    };
    let mut text = "| API | Needed for every request | Checked for a part of it, in some cases, or as alternatives |\n|---|---|---|\n".to_owned();
    let mut public = Vec::new();
    for hit in row.captures_iter(table.split_once("\napis! {").context("the table of APIs is missing")?.1) {
        let (api, is_public, needs, asks) = (&hit[1], hit.get(2).is_some(), hit.get(3), hit.get(4));
        ensure!(
            is_public == needs.or(asks).is_none(),
            "{TABLE}: {api} must either list rights or be `public`"
        );
        missing.remove(api);
        match is_public {
            // A broker does not serve the controller's APIs at all.
            true if table.contains(&format!("{} not_served;", &hit[0])) => {}
            true => public.push(api.to_owned()),
            false => text += &format!("| {api} | {} | {} |\n", cell(needs), cell(asks)),
        }
    }
    ensure!(missing.is_empty(), "{TABLE}: no row of rights for {missing:?}");
    Ok(format!("{text}\nNo ACL applies to {}.\n", public.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::render;

    // A row without rights must say so, and an API without a row is reported.
    #[test]
    fn every_api_declares_its_rights() {
        let of = |api: &str, rights: &str| {
            let table = format!("\napis! {{\n    {api}: All, Light, {rights} => ping;\n}}");
            render(&table, "request 1 PingRequest versions").unwrap_or_else(|error| error.to_string())
        };
        let both = of("Ping", "needs [TransactionalId(Write) on id]\n asks [Topic(AlterConfigs)]");
        assert!(both.contains("| Ping | WRITE on transactional id | ALTER_CONFIGS on topic |"), "{both}");
        assert!(of("Ping", "public").contains("No ACL applies to Ping."));
        assert!(of("Ping", "").contains("must either"));
        assert!(of("Ping", "public asks [Topic(Read)]").contains("must either"));
        assert!(of("Pong", "public").contains("no row"));
    }
}
