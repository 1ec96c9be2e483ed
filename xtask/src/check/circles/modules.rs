//! Reads the module tree of a crate: what each module defines, imports and mentions. Test code is left out.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result};
use proc_macro2::{Delimiter, Ident, Spacing, TokenStream, TokenTree};
use quote::ToTokens;
use syn::visit::{self, Visit};
use syn::{Item, UseTree};

use crate::workspace::SourceFile;

/// The names that lead from the crate root to a module; empty for the root.
pub type ModulePath = Vec<String>;

/// Every module of a crate.
pub type Modules = BTreeMap<ModulePath, Module>;

/// One module, without its children. A `use` inside a function counts for the whole module.
#[derive(Default)]
pub struct Module {
    /// The file that holds it.
    pub file: String,
    /// The names of the items it defines, except those that a macro defines.
    pub items: BTreeSet<String>,
    /// For each imported name, the paths it stands for.
    pub imports: BTreeMap<String, Vec<Vec<String>>>,
    /// The paths imported with `*`.
    pub globs: Vec<Vec<String>>,
    /// Every path it mentions.
    pub references: Vec<Reference>,
}

/// A path as it is written in the source.
pub struct Reference {
    /// Its segments.
    pub path: Vec<String>,
    /// The line of its last segment, from 1.
    pub line: usize,
}

/// Reads the crate whose root file is `root`.
pub fn read(files: &[SourceFile], root: &SourceFile) -> Result<Modules> {
    let directory = root.path.rsplit_once('/').map_or("", |(directory, _)| directory);
    let mut modules = Modules::new();
    let mut pending = vec![(ModulePath::new(), root, parse(root)?)];
    while let Some((path, file, items)) = pending.pop() {
        let mut module = Module { file: file.path.clone(), ..Module::default() };
        for item in items.into_iter().filter(|item| !is_test_only(item)) {
            let Item::Mod(child) = item else {
                module.items.extend(name_of(&item).map(Ident::to_string));
                visit::visit_item(&mut module, &item);
                continue;
            };
            let child_path = extended(&path, &child.ident);
            if let Some((_, items)) = child.content {
                pending.push((child_path, file, items));
            } else {
                let file = file_of(files, &format!("{directory}/{}", child_path.join("/")))?;
                pending.push((child_path, file, parse(file)?));
            }
        }
        modules.insert(path, module);
    }
    Ok(modules)
}

fn file_of<'a>(files: &'a [SourceFile], stem: &str) -> Result<&'a SourceFile> {
    let file = files.iter().find(|file| matches!(file.path.strip_prefix(stem), Some(".rs" | "/mod.rs")));
    file.with_context(|| format!("neither {stem}.rs nor {stem}/mod.rs exists"))
}

fn parse(file: &SourceFile) -> Result<Vec<Item>> {
    let text = file.text.as_deref().with_context(|| format!("{} is not UTF-8", file.path))?;
    Ok(syn::parse_file(text).with_context(|| format!("parsing {}", file.path))?.items)
}

#[allow(clippy::wildcard_enum_match_arm, reason = "`syn::Item` is not exhaustive")]
fn name_of(item: &Item) -> Option<&Ident> {
    match item {
        Item::Const(item) => Some(&item.ident),
        Item::Enum(item) => Some(&item.ident),
        Item::Fn(item) => Some(&item.sig.ident),
        Item::Macro(item) => item.ident.as_ref(),
        Item::Static(item) => Some(&item.ident),
        Item::Struct(item) => Some(&item.ident),
        Item::Trait(item) => Some(&item.ident),
        Item::Type(item) => Some(&item.ident),
        Item::Union(item) => Some(&item.ident),
        _ => None,
    }
}

/// Whether the node has the attribute `#[cfg(test)]` or `#[cfg(all(test, ...))]`.
fn is_test_only(node: &impl ToTokens) -> bool {
    let mut tokens = node.to_token_stream().into_iter();
    while let (Some(TokenTree::Punct(hash)), Some(TokenTree::Group(attribute))) =
        (tokens.next(), tokens.next())
        && hash.as_char() == '#'
    {
        let text = attribute.stream().to_string().replace(' ', "");
        if text == "cfg(test)" || text.starts_with("cfg(all(test,") {
            return true;
        }
    }
    false
}

fn extended(path: &[String], segment: &Ident) -> Vec<String> {
    [path, &[segment.to_string()]].concat()
}

impl Module {
    fn import_tree(&mut self, prefix: &[String], tree: &UseTree) {
        match tree {
            UseTree::Path(path) => self.import_tree(&extended(prefix, &path.ident), &path.tree),
            UseTree::Group(group) => group.items.iter().for_each(|tree| self.import_tree(prefix, tree)),
            UseTree::Name(name) => self.import(prefix, &name.ident, None),
            UseTree::Rename(name) => self.import(prefix, &name.ident, Some(&name.rename)),
            UseTree::Glob(glob) => {
                self.globs.push(prefix.to_vec());
                let line = glob.star_token.span.start().line;
                self.references.push(Reference { path: prefix.to_vec(), line });
            }
        }
    }

    fn import(&mut self, prefix: &[String], last: &Ident, alias: Option<&Ident>) {
        let path = if last == "self" { prefix.to_vec() } else { extended(prefix, last) };
        if let Some(name) = alias.map(Ident::to_string).or_else(|| path.last().cloned()) {
            self.imports.entry(name).or_default().push(path.clone());
        }
        self.references.push(Reference { path, line: last.span().start().line });
    }

    /// Takes everything in a macro that looks like a path for one. `prefix` is what precedes a `::{...}` group.
    fn scan(&mut self, prefix: &[String], tokens: TokenStream) {
        let tokens: Vec<TokenTree> = tokens.into_iter().collect();
        let mut path = prefix.to_vec();
        let mut rest = &tokens[..];
        while let [token, following @ ..] = rest {
            rest = following;
            match token {
                TokenTree::Ident(name) => {
                    path.push(name.to_string());
                    if let Some(remainder) = rest_of_path(rest) {
                        rest = remainder;
                        continue;
                    }
                    self.references.push(Reference { path, line: name.span().start().line });
                }
                TokenTree::Group(group) => self.scan(&path, group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
            path = prefix.to_vec();
        }
    }
}

/// The tokens after a leading `::`, if they continue a path.
fn rest_of_path(tokens: &[TokenTree]) -> Option<&[TokenTree]> {
    let [TokenTree::Punct(first), TokenTree::Punct(second), rest @ ..] = tokens else { return None };
    let is_separator = (first.as_char(), first.spacing(), second.as_char()) == (':', Spacing::Joint, ':');
    let continues = match rest.first()? {
        TokenTree::Ident(_) => true,
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        TokenTree::Punct(_) | TokenTree::Literal(_) => false,
    };
    (is_separator && continues).then_some(rest)
}

macro_rules! skip_test_code {
    ($($method:ident($node:ident),)*) => {$(
        fn $method(&mut self, node: &syn::$node) {
            if !is_test_only(node) {
                visit::$method(self, node);
            }
        }
    )*};
}

impl Visit<'_> for Module {
    skip_test_code! {
        visit_impl_item(ImplItem),
        visit_trait_item(TraitItem),
        visit_stmt(Stmt),
        visit_field(Field),
        visit_field_value(FieldValue),
        visit_variant(Variant),
        visit_arm(Arm),
    }

    fn visit_item_use(&mut self, item: &syn::ItemUse) {
        if item.leading_colon.is_none() {
            self.import_tree(&[], &item.tree);
        }
    }

    fn visit_path(&mut self, path: &syn::Path) {
        if let (None, Some(last)) = (&path.leading_colon, path.segments.last()) {
            let segments = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
            self.references.push(Reference { path: segments, line: last.ident.span().start().line });
        }
        visit::visit_path(self, path);
    }

    fn visit_token_stream(&mut self, tokens: &TokenStream) {
        self.scan(&[], tokens.clone());
    }
}
