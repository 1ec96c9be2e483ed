//! The types of public parameters, results, fields, constants and aliases, which cargo-semver-checks does not compare.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

/// Ends the walk through modules that export each other.
const DEPTH_MAX: usize = 16;

/// The items that both versions of a crate have, with other types. The arguments are rustdoc's JSON.
pub fn changed(before: &Value, today: &Value) -> Result<Vec<String>> {
    if is_hidden(&before["index"][before["root"].to_string()]) {
        return Ok(Vec::new());
    }
    let [before, today] = [before, today].map(|rustdoc| {
        let mut walk = Walk { rustdoc, types: BTreeMap::new() };
        walk.item(&rustdoc["root"], "", None, 0);
        walk.types
    });
    ensure!(!before.is_empty(), "found no public item; has the format of rustdoc's JSON changed?");
    let changed =
        before.iter().filter(|(path, types)| today.get(*path).is_some_and(|now| !now.is_superset(types)));
    Ok(changed.map(|(path, _)| format!("the type of {path} has changed")).collect())
}

fn is_hidden(item: &Value) -> bool {
    item["attrs"].to_string().contains("doc(hidden)")
}

struct Walk<'a> {
    rustdoc: &'a Value,
    /// By path. A field and a method can share one.
    types: BTreeMap<String, BTreeSet<String>>,
}

impl Walk<'_> {
    /// `exported_as` replaces the item's own name, and is empty for a glob.
    fn item(&mut self, id: &Value, parent: &str, exported_as: Option<&str>, depth: usize) {
        let item = &self.rustdoc["index"][id.to_string()];
        let Some((kind, inner)) = item["inner"].as_object().and_then(|inner| inner.iter().next()) else {
            return;
        };
        let is_public =
            exported_as.is_some() || matches!(item["visibility"].as_str(), Some("public" | "default"));
        if !is_public || is_hidden(item) || depth > DEPTH_MAX {
            return;
        }
        let path = match exported_as.or(item["name"].as_str()) {
            None | Some("") => parent.to_owned(),
            Some(name) => format!("{parent}::{name}"),
        };
        let types = match kind.as_str() {
            "use" => {
                let name = if inner["is_glob"] == true { Some("") } else { inner["name"].as_str() };
                return self.item(&inner["id"], parent, name, depth + 1);
            }
            // The trait decides these types.
            "impl" if !inner["trait"].is_null() => return,
            "function" => {
                let parameters: Vec<_> = each(&inner["sig"]["inputs"]).map(|input| &input[1]).collect();
                json!([parameters, inner["sig"]["output"]])
            }
            "struct_field" => inner.clone(),
            _ => inner["type"].clone(),
        };
        if !types.is_null() {
            let types = self.comparable(&types).to_string();
            self.types.entry(path.clone()).or_default().insert(types);
        }
        let lists =
            ["/items", "/variants", "/impls", "/kind/tuple", "/kind/plain/fields", "/kind/struct/fields"];
        for child in lists.into_iter().filter_map(|list| inner.pointer(list)).flat_map(each) {
            self.item(child, &path, None, depth + 1);
        }
    }

    /// Ids differ between builds, and a type may move between private modules. So only its name is kept.
    fn comparable(&self, value: &Value) -> Value {
        match value {
            Value::Object(fields) if fields.contains_key("id") => {
                let defined = &self.rustdoc["paths"][value["id"].to_string()]["path"];
                json!([each(defined).next_back().unwrap_or(&value["path"]), self.comparable(&value["args"])])
            }
            Value::Object(fields) => {
                fields.iter().map(|(key, field)| (key.clone(), self.comparable(field))).collect()
            }
            Value::Array(values) => values.iter().map(|value| self.comparable(value)).collect(),
            _ => value.clone(),
        }
    }
}

fn each(list: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::{RUSTDOC_FLAGS, read};
    use super::*;
    use crate::{tools, workspace};

    const SOURCE: &str = "
        mod PLACE {
            pub struct S { pub field: TYPE, private: TYPE }
            impl S {
                pub fn method(&self) -> Option<TYPE> { None }
                pub fn same(PLACE: crate::PLACE::S) {}
                fn private(_: TYPE) {}
            }
            pub fn unreachable(_: TYPE) {}
        }
        pub use PLACE::S;
        pub enum E { Tuple(TYPE), Named { field: TYPE } }
        pub trait T { fn method(_: TYPE); }
        #[doc(hidden)]
        pub fn hidden(_: TYPE) {}";

    #[test]
    fn only_a_hidden_crate_may_have_no_public_item() {
        let [hidden, empty] = ["#[doc(hidden)]", ""]
            .map(|attribute| json!({"root": 0, "index": {"0": {"attrs": [attribute]}}}));
        assert!(changed(&hidden, &hidden).unwrap().is_empty() && changed(&empty, &empty).is_err());
    }

    #[test]
    fn only_public_items_with_another_type_are_reported() {
        let folder = workspace::scratch("test-signatures").unwrap();
        let [before, today] = [("here", "u8"), ("there", "u16")].map(|(place, number)| {
            fs::write(folder.join("c.rs"), SOURCE.replace("PLACE", place).replace("TYPE", number)).unwrap();
            let mut rustdoc = tools::command("rustdoc");
            rustdoc.args(RUSTDOC_FLAGS.split(' ')).args(["--edition=2024", "--crate-type=lib", "c.rs"]);
            tools::run(rustdoc.current_dir(&folder).env("RUSTC_BOOTSTRAP", "1")).unwrap();
            read(&folder.join("doc/c.json")).unwrap()
        });
        let paths = ["E::Named::field", "E::Tuple::0", "S::field", "S::method", "T::method"];
        assert_eq!(
            changed(&before, &today).unwrap(),
            paths.map(|path| format!("the type of ::c::{path} has changed"))
        );
    }
}
