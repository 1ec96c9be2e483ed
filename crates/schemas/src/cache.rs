//! Remembers the schemas, which never change, and for a moment also the failures.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use fencepost_inspect::decoding::{Found, Registry, SchemaId};

use crate::avro::Avro;
use crate::client::{Client, Fault, Sources};
use crate::json::Json;
use crate::limits::{CACHE_BYTES_MAX, FAILURE_TIME};
use crate::protobuf::Protobuf;

/// The estimated size of an entry without its texts.
const ENTRY_BYTES: usize = 16 << 10;
/// A parser's message can quote the whole schema.
const MESSAGE_CHARS_MAX: usize = 400;

pub(crate) struct Cache {
    client: Client,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    schemas: BTreeMap<SchemaId, (Instant, Found)>,
    bytes: usize,
    outage: Option<(Instant, String)>,
}

impl Cache {
    pub(crate) fn new(client: Client) -> Self {
        Self { client, state: Mutex::default() }
    }

    fn known(&self, id: SchemaId) -> Option<Result<Found, String>> {
        let state = self.state();
        match (state.schemas.get(&id), &state.outage) {
            (Some((at, found)), _) if found.is_ok() || at.elapsed() < FAILURE_TIME => Some(Ok(found.clone())),
            (_, Some((at, why))) if at.elapsed() < FAILURE_TIME => Some(Err(why.clone())),
            _ => None,
        }
    }

    async fn load(&self, id: SchemaId) -> Result<Found, String> {
        let (found, bytes) = match self.client.sources(id).await {
            Ok(sources) => (compile(&sources), sources.bytes()),
            Err(Fault::Schema(why)) => (Err(why), 0),
            Err(Fault::Outage(why)) => {
                self.state().outage = Some((Instant::now(), why.clone()));
                return Err(why);
            }
        };
        let found = found.map_err(|why| format!("schema {id}: {why:.MESSAGE_CHARS_MAX$}"));
        let mut state = self.state();
        if state.bytes > CACHE_BYTES_MAX {
            *state = State::default();
        }
        state.bytes += ENTRY_BYTES + bytes;
        state.schemas.insert(id, (Instant::now(), found.clone()));
        Ok(found)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Registry for Cache {
    fn find(&self, id: SchemaId) -> Pin<Box<dyn Future<Output = Result<Found, String>> + Send + '_>> {
        match self.known(id) {
            Some(known) => Box::pin(std::future::ready(known)),
            None => Box::pin(self.load(id)),
        }
    }
}

pub(crate) fn compile(sources: &Sources) -> Found {
    Ok(match sources.format.as_str() {
        "AVRO" => Arc::new(Avro::new(sources)?),
        "PROTOBUF" => Arc::new(Protobuf::new(sources)?),
        "JSON" => Arc::new(Json),
        other => return Err(format!("the format {other} is not supported")),
    })
}
