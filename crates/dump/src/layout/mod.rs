//! The layouts of persisted records, from the schema. They turn any version of any record into the same JSON as Kafka's
//! converters. The codecs in `records` cannot do this: they have no field names and do not cover share group records.

use std::sync::OnceLock;

use fencepost_layout::{Field, Layout, parse};

#[cfg(test)]
mod tests;

/// Where a record is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// `__consumer_offsets`.
    Offsets,
    /// `__transaction_state`.
    Transactions,
    /// `__share_group_state`.
    Shares,
    /// `__cluster_metadata`.
    Metadata,
    /// Control batches of KRaft.
    Control,
}

/// The layouts of all records.
fn all() -> &'static [Layout] {
    static ALL: OnceLock<Vec<Layout>> = OnceLock::new();
    ALL.get_or_init(|| {
        let mut layouts = parse(include_str!("../../../protocol/schema/schema.txt"));
        layouts.retain(|layout| !matches!(layout.family, "request" | "response"));
        for layout in &mut layouts {
            spell_as_kafka(&mut layout.fields);
        }
        layouts
    })
}

/// Renames `previous_producer_id` to `previousProducerId`. This happens once, and the names live as long as the process.
fn spell_as_kafka(fields: &mut [Field]) {
    for field in fields {
        let mut name = field.name.replace("kraft", "kRaft");
        while let Some(at) = name.find('_') {
            name.remove(at);
            name[at..=at].make_ascii_uppercase();
        }
        field.name = name.leak();
        spell_as_kafka(&mut field.fields);
    }
}

fn find(owner: Owner, record_type: i16, suffix: &str) -> Option<&'static Layout> {
    let family = match owner {
        Owner::Offsets => "offsets",
        Owner::Transactions => "transactions",
        Owner::Shares => "shares",
        Owner::Metadata => "metadata",
        Owner::Control => "control",
    };
    all()
        .iter()
        .find(|layout| layout.key == record_type && layout.family == family && layout.name.ends_with(suffix))
}

/// The key and the value of a coordinator's record type.
pub(super) fn of_coordinator(owner: Owner, record_type: i16) -> Option<(&'static Layout, &'static Layout)> {
    Some((find(owner, record_type, "Key")?, find(owner, record_type, "Value")?))
}

/// The record of a type in the metadata log or in a control batch.
pub(super) fn of_type(owner: Owner, record_type: i16) -> Option<&'static Layout> {
    find(owner, record_type, "")
}

/// The layout with this name.
pub(super) fn named(name: &str) -> Option<&'static Layout> {
    all().iter().find(|layout| layout.name == name)
}
