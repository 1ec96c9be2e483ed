//! The options of the commands that decode records.

use std::sync::Arc;

use fencepost_inspect::Inspector;
use fencepost_inspect::decoding::Registry;

use crate::failure::Failure;
use crate::session::Session;

/// Which schema registry to use.
#[derive(clap::Args)]
pub struct Decoding {
    /// Decode Avro, Protobuf and JSON Schema through this registry [default: the property schema.registry.url].
    #[arg(long, value_name = "URL", alias = "schema-registry-url")]
    schema_registry: Option<String>,
    /// Show keys and values as they are stored, whatever the properties say.
    #[arg(long, conflicts_with = "schema_registry")]
    pub(crate) no_decode: bool,
    #[arg(long, hide = true, conflicts_with = "no_decode")]
    use_schema_registry: bool,
}

impl Decoding {
    /// The session's inspector, with the registry.
    pub async fn inspector(&self, session: &Session) -> Result<Inspector, Failure> {
        Ok(session.inspector().await?.with_registry(self.registry(session)?))
    }

    /// Whether an option asks for decoding, and not only a property.
    pub(crate) fn is_asked_for(&self) -> bool {
        self.schema_registry.is_some() || self.use_schema_registry
    }

    pub(crate) fn registry(&self, session: &Session) -> Result<Option<Arc<dyn Registry>>, Failure> {
        if self.no_decode {
            return Ok(None);
        }
        match session.settings()?.registry(self.schema_registry.as_deref())? {
            None if self.use_schema_registry => {
                Err(Failure::usage("no schema registry is named").hint("add --schema-registry URL"))
            }
            registry => Ok(registry),
        }
    }
}
