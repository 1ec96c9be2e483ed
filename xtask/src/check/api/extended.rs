//! The fields and variants that Kafka's protocol has gained since the last release.
//!
//! They break a program that names all fields of a message or matches all error codes, but no new release of Kafka can be followed
//! without them. So each must be listed, and the check then compares the crate as it would be without them.

use anyhow::{Context, Result};
use serde_json::Value;

/// Where rustdoc lists the members of a struct and of an enum.
const MEMBER_LISTS: [&str; 2] = ["/inner/struct/kind/plain/fields", "/inner/enum/variants"];

/// Removes the members that `list` names as `CRATE::Type::member`, one on a line, from rustdoc's JSON of the crate `name`.
pub fn leave_out(list: &str, name: &str, rustdoc: &mut Value) -> Result<()> {
    for line in list.lines().map(str::trim) {
        let Some(path) = line.strip_prefix(name).and_then(|rest| rest.strip_prefix("::")) else { continue };
        let removed = path.split_once("::").and_then(|(owner, member)| remove(rustdoc, owner, member));
        removed.with_context(|| format!("extended.txt lists {line}, which is no field or variant"))?;
    }
    Ok(())
}

/// `None` if no type called `owner` has that member.
fn remove(rustdoc: &mut Value, owner: &str, member: &str) -> Option<()> {
    let items = rustdoc["index"].as_object_mut()?;
    let ids = Vec::from_iter(items.values().filter(|it| it["name"] == member).map(|it| it["id"].clone()));
    let mut removed = 0;
    for item in items.values_mut().filter(|it| it["name"] == owner) {
        for pointer in MEMBER_LISTS {
            if let Some(Value::Array(members)) = item.pointer_mut(pointer) {
                removed += members.extract_if(.., |id| ids.contains(id)).count();
            }
        }
    }
    (removed > 0).then_some(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_listed_members_are_left_out() {
        let with = |fields: &[u32], variants: &[u32]| {
            json!({"index": {
                "1": {"id": 1, "name": "Ping", "inner": {"struct": {"kind": {"plain": {"fields": fields}}}}},
                "2": {"id": 2, "name": "old"},
                "3": {"id": 3, "name": "new"},
                "4": {"id": 4, "name": "Key", "inner": {"enum": {"variants": variants}}},
                "5": {"id": 5, "name": "Ping"},
            }})
        };
        let mut rustdoc = with(&[2, 3], &[5]);
        leave_out("# Why.\nprotocol::Ping::new\ntypes::Ping::old\n", "protocol", &mut rustdoc).unwrap();
        assert_eq!(rustdoc, with(&[2], &[5]));
        leave_out("protocol::Key::Ping", "protocol", &mut rustdoc).unwrap();
        assert_eq!(rustdoc, with(&[2], &[]));
        for mistake in ["protocol::Ping::new", "protocol::Key::old", "protocol::Ping"] {
            assert!(leave_out(mistake, "protocol", &mut rustdoc).is_err(), "{mistake}");
        }
    }
}
