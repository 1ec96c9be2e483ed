//! Chooses for each record between the two schemas that a number means as a global id and as a content id (SC4).

use fencepost_inspect::decoding::{Found, Reading, Schema, SchemaId};

use super::{IdKind, USE_ID};
use crate::limits::MESSAGE_CHARS_MAX;

/// In each pair, the likelier one comes first.
pub(super) struct Either {
    pub(super) id: SchemaId,
    pub(super) kinds: [IdKind; 2],
    pub(super) schemas: [Found; 2],
    /// Whether the artifacts show that only the first belongs to the topic.
    pub(super) is_settled: bool,
}

impl Schema for Either {
    fn to_json(&self, bytes: &[u8]) -> Result<String, String> {
        self.read(bytes).map(|it| it.json)
    }

    fn read(&self, bytes: &[u8]) -> Result<Reading, String> {
        let read = |at: usize| match &self.schemas[at] {
            Ok(schema) => schema.read(bytes),
            Err(why) => Err(format!("schema {}: {why:.MESSAGE_CHARS_MAX$}", self.id)),
        };
        let likely = read(0);
        if self.is_settled && (likely.is_ok() || self.schemas[0].is_err()) {
            return likely;
        }
        // A schema that cannot be used might have fitted.
        let is_open = self.is_settled || self.schemas.iter().any(Result::is_err);
        let (at, reading, is_doubtful) = match (likely, read(1)) {
            (Ok(one), Ok(other)) if one.json == other.json => (0, one, false),
            (Ok(one), Ok(other)) if has_unknown_fields(&one) && !has_unknown_fields(&other) => {
                (1, other, true)
            }
            (Ok(one), Ok(_)) => (0, one, true),
            (Ok(one), Err(_)) => (0, one, is_open),
            (Err(_), Ok(other)) => (1, other, is_open),
            (Err(why), Err(_)) => return Err(why),
        };
        Ok(if is_doubtful { self.with_doubt(at, reading) } else { reading })
    }
}

impl Either {
    fn with_doubt(&self, at: usize, mut reading: Reading) -> Reading {
        let [taken, other] = [at, 1 - at].map(|at| self.kinds[at].name());
        let start = reading.warning.take().map_or_else(|| format!("schema {}:", self.id), |it| it + ";");
        reading.warning = Some(format!(
            "{start} the id is read as Apicurio's {taken}, but as a {other} it means another schema, so this may be \
             the wrong one; say which the writer uses with -X {USE_ID}=globalId or contentId"
        ));
        reading
    }
}

/// Most bytes fit most Protobuf schemas, but the wrong one tends to lack some of their fields.
fn has_unknown_fields(reading: &Reading) -> bool {
    reading.json.contains(r#""@unknown_fields":"#)
}
