//! One build for many mutations, because a build takes far longer than the tests that catch one.
//!
//! A mutated function gets a copy of its body for each mutation, and an environment variable says which copy runs. A mutation
//! outside a function's body, or one that does not compile, is left out, and needs a build of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;

use anyhow::{Result, ensure};
use syn::visit::{self, Visit};

use super::edit::{self, Edit};
use super::programs::{self, Program};

const VARIABLE: &str = "FENCEPOST_MUTATION";

/// The environment variable that turns on the mutation with this index, or none.
pub fn variable(mutation: Option<usize>) -> (&'static str, String) {
    (VARIABLE, mutation.map_or("none".into(), |index| index.to_string()))
}

/// Builds the test programs of `selection`. Returns them with the indexes of the mutations that they contain.
pub fn build(
    tree: &Path,
    mutations: &[Vec<Edit>],
    selection: &[String],
) -> Result<(Vec<Program>, BTreeSet<usize>)> {
    let mut copies = copies(tree, mutations)?;
    loop {
        let (edits, places) = insert(&copies);
        let errors = match edit::during(tree, &edits, || programs::build(tree, selection))? {
            Ok(programs) => return Ok((programs, copies.iter().map(|copy| copy.mutation).collect())),
            Err(errors) => errors,
        };
        let has_error = |copy: &BodyCopy, place: &Range<usize>| {
            errors.places.iter().any(|(path, offset)| *path == copy.path && place.contains(offset))
        };
        let placed = copies.iter().zip(&places);
        let broken: BTreeSet<usize> =
            placed.filter(|(copy, place)| has_error(copy, place)).map(|(copy, _)| copy.mutation).collect();
        ensure!(!broken.is_empty(), "the tests do not build:\n{}", errors.text);
        copies.retain(|copy| !broken.contains(&copy.mutation));
    }
}

/// The indexes of the mutations that [`build`] contains, unless they do not compile.
pub fn copied(tree: &Path, mutations: &[Vec<Edit>]) -> Result<BTreeSet<usize>> {
    Ok(copies(tree, mutations)?.iter().map(|copy| copy.mutation).collect())
}

/// The body of a function under one mutation.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct BodyCopy {
    path: String,
    /// The offset of the original's opening brace.
    start: usize,
    mutation: usize,
    text: String,
}

/// The copies of all mutations that change only bodies, in the order of the files.
fn copies(tree: &Path, mutations: &[Vec<Edit>]) -> Result<Vec<BodyCopy>> {
    let mut files = BTreeMap::new();
    for path in mutations.iter().flatten().map(|edit| &*edit.path).collect::<BTreeSet<_>>() {
        let (text, mut bodies) = (edit::read(tree, path)?, Bodies::default());
        bodies.visit_file(&syn::parse_file(&text)?);
        files.insert(path, (text, bodies.0));
    }
    let copies_of = |(mutation, edits): (usize, &Vec<Edit>)| {
        let mut by_body: BTreeMap<_, Vec<&Edit>> = BTreeMap::new();
        for edit in edits {
            let is_around = |body: &&Range<usize>| body.start < edit.range.start && edit.range.end < body.end;
            let body = files[&*edit.path].1.iter().find(is_around)?;
            by_body.entry((&*edit.path, body.start, body.end)).or_default().push(edit);
        }
        let copy = |((path, start, end), edits): ((&str, usize, usize), Vec<&Edit>)| {
            let text = edit::apply(&files[path].0, start..end, edits);
            syn::parse_str::<syn::Block>(&text).is_ok().then(|| BodyCopy {
                path: path.into(),
                start,
                mutation,
                text,
            })
        };
        by_body.into_iter().map(copy).collect::<Option<Vec<_>>>()
    };
    let mut copies: Vec<BodyCopy> = mutations.iter().enumerate().filter_map(copies_of).flatten().collect();
    copies.sort();
    Ok(copies)
}

/// The edits that put each copy at the start of its function, and where each then lies in its file.
fn insert(copies: &[BodyCopy]) -> (Vec<Edit>, Vec<Range<usize>>) {
    let (mut edits, mut places) = (Vec::new(), Vec::new());
    for of_file in copies.chunk_by(|a, b| a.path == b.path) {
        let mut inserted = 0;
        for of_body in of_file.chunk_by(|a, b| a.start == b.start) {
            let at = of_body[0].start + 1;
            // The core's crates do not link std.
            let mut to = format!(
                "let mutation = {{ extern crate std; static ON: std::sync::LazyLock<Option<usize>> = \
                 std::sync::LazyLock::new(|| std::env::var({VARIABLE:?}).ok()?.parse().ok()); *ON }};"
            );
            for copy in of_body {
                let start = at + inserted + to.len();
                to += &format!("if mutation == Some({}) {{ return {}; }}", copy.mutation, copy.text);
                places.push(start..at + inserted + to.len());
            }
            inserted += to.len();
            edits.push(Edit { path: of_body[0].path.clone(), range: at..at, to });
        }
    }
    (edits, places)
}

/// The bodies, with their braces, of the functions that can have copies.
#[derive(Default)]
struct Bodies(Vec<Range<usize>>);

impl Bodies {
    fn add(&mut self, signature: &syn::Signature, body: &syn::Block) {
        let mut output = HasImpl(false);
        output.visit_return_type(&signature.output);
        // A constant function cannot read the variable, and two copies of a closure have two types.
        if signature.constness.is_none() && !output.0 {
            self.0.push(body.brace_token.span.join().byte_range());
        }
    }
}

impl Visit<'_> for Bodies {
    fn visit_item_fn(&mut self, function: &syn::ItemFn) {
        self.add(&function.sig, &function.block);
    }

    fn visit_impl_item_fn(&mut self, function: &syn::ImplItemFn) {
        self.add(&function.sig, &function.block);
    }
}

struct HasImpl(bool);

impl Visit<'_> for HasImpl {
    fn visit_type(&mut self, node: &syn::Type) {
        self.0 |= matches!(node, syn::Type::ImplTrait(_));
        visit::visit_type(self, node);
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::workspace;

    const SOURCE: &str = "#![no_std]
        const TEN: u8 = 10;
        fn one() -> u8 { /* ü */ 1 }
        fn two() -> u8 { 2 }
        #[test] fn sum() { assert_eq!(TEN + one() + two(), 13); }";

    // Each value of the variable runs one mutation. What does not compile or lies outside a body is left out.
    #[test]
    fn one_build_runs_each_mutation_alone() {
        let tree = workspace::scratch("test-switch").unwrap();
        let manifest = "[workspace]\n[package]\nname = 'a'\nedition = '2024'\n[lib]\npath = 'a.rs'\n";
        let lock = "version = 4\n[[package]]\nname = \"a\"\nversion = \"0.0.0\"\n";
        for (path, text) in [("Cargo.toml", manifest), ("Cargo.lock", lock), ("a.rs", SOURCE)] {
            fs::write(tree.join(path), text).unwrap();
        }
        let edit = |(from, to): &(&str, &str)| {
            let start = SOURCE.find(from).unwrap();
            Edit { path: "a.rs".into(), range: start..start + from.len(), to: (*to).into() }
        };
        let mutations: [&[_]; 6] = [
            &[(" 1 ", "5")],
            &[(" 2 ", "true")],
            &[(" 2 ", "20")],
            &[("10", "11")],
            &[(" 1 ", "0"), (" 2 ", "3")],
            &[(" 1 ", "(")],
        ];
        let mutations = mutations.map(|changes| changes.iter().map(edit).collect());
        let (programs, contained) = build(&tree, &mutations, &["--lib".into()]).unwrap();
        assert_eq!(contained, [0, 2, 4].into());
        let run = |mutation| programs[0].run(&[], variable(mutation), 10).unwrap();
        assert!(run(None).0 && run(Some(4)).0);
        assert!(run(Some(0)).1.contains("left: 17") && run(Some(2)).1.contains("left: 31"));
        assert_eq!(edit::read(&tree, "a.rs").unwrap(), SOURCE);
    }
}
