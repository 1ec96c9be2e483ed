//! Follows a path through imports, re-exports and globs to the module that defines what it names.

use super::modules::{ModulePath, Modules, Reference};

enum Target {
    Module(ModulePath),
    /// An item with that name, defined in that module.
    Item(ModulePath, String),
    /// Something of another crate.
    External,
}

/// The defining module and the name of everything in this crate that the reference can mean.
pub fn definitions(modules: &Modules, from: &[String], reference: &Reference) -> Vec<(ModulePath, String)> {
    let targets = Resolver { modules, lookups: Vec::new() }.path(from, &reference.path);
    let definitions = targets.into_iter().filter_map(|target| match target {
        Target::Item(module, name) => Some((module, name)),
        // A single word that matches the name of a module is a local variable.
        Target::Module(module) => (reference.path.len() > 1).then(|| (module, reference.path.join("::"))),
        Target::External => None,
    });
    definitions.collect()
}

struct Resolver<'a> {
    modules: &'a Modules,
    /// The lookups in progress. Globs may import each other, so a lookup can lead back to itself.
    lookups: Vec<(ModulePath, String)>,
}

impl Resolver<'_> {
    fn path(&mut self, from: &[String], path: &[String]) -> Vec<Target> {
        let Some((first, rest)) = path.split_first() else { return Vec::new() };
        let mut targets = self.name(from, first);
        for segment in rest {
            // After a type, the remaining segments name a variant or an associated item.
            let Some(module) = module_among(&targets) else { break };
            targets = self.name(&module, segment);
            if targets.is_empty() {
                // The code compiles, so a macro defines the name there.
                targets.push(Target::Item(module, segment.clone()));
            }
        }
        targets
    }

    fn name(&mut self, module: &[String], name: &str) -> Vec<Target> {
        let lookup = (module.to_vec(), name.to_owned());
        match name {
            "crate" => vec![Target::Module(Vec::new())],
            "self" => vec![Target::Module(module.to_vec())],
            "super" => vec![Target::Module(module[..module.len().saturating_sub(1)].to_vec())],
            _ if self.lookups.contains(&lookup) => self.defined(module, name),
            _ => {
                self.lookups.push(lookup);
                let mut targets = self.defined(module, name);
                targets.extend(self.imported(module, name));
                if targets.is_empty() {
                    targets = self.imported_by_glob(module, name);
                }
                self.lookups.pop();
                targets
            }
        }
    }

    fn defined(&self, module: &[String], name: &str) -> Vec<Target> {
        let child = [module, &[name.to_owned()]].concat();
        let child = self.modules.contains_key(&child).then_some(Target::Module(child));
        let item =
            self.modules[module].items.get(name).map(|name| Target::Item(module.to_vec(), name.clone()));
        child.into_iter().chain(item).collect()
    }

    fn imported(&mut self, module: &[String], name: &str) -> Vec<Target> {
        let Some(paths) = self.modules[module].imports.get(name) else { return Vec::new() };
        let targets: Vec<Target> = paths.iter().flat_map(|path| self.path(module, path)).collect();
        if targets.is_empty() { vec![Target::External] } else { targets }
    }

    fn imported_by_glob(&mut self, module: &[String], name: &str) -> Vec<Target> {
        let mut targets = Vec::new();
        for glob in &self.modules[module].globs {
            if let Some(source) = module_among(&self.path(module, glob)) {
                targets.extend(self.name(&source, name));
            }
        }
        targets
    }
}

fn module_among(targets: &[Target]) -> Option<ModulePath> {
    targets.iter().find_map(|target| match target {
        Target::Module(module) => Some(module.clone()),
        Target::Item(..) | Target::External => None,
    })
}
