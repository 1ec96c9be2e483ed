//! Takes renewed keys and certificates from config providers, as a listener does from its files.

use std::collections::BTreeMap;
use std::time::Duration;

use fencepost_config::Placeholder;
use fencepost_input::{environment, is_provider_key, resolve_placeholders};
use fencepost_server::{Server, ServerSettings};

const INTERVAL: Duration = Duration::from_secs(5);
/// These may have a listener's prefix.
const PEM_KEYS: [&str; 3] =
    ["ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates"];

type Pairs = Vec<(String, String)>;

/// Settings, and where their certificates come from. A renewal changes no other key, so an edited file still needs a SIGHUP.
pub struct Renewable {
    pub settings: ServerSettings,
    /// The PEM keys that have placeholders, and the keys of the providers.
    written: Pairs,
}

impl Renewable {
    pub fn new(settings: ServerSettings, mut written: BTreeMap<String, String>) -> Self {
        written.retain(|key, value| {
            is_provider_key(key) || (is_pem_key(key) && Placeholder::find(value).is_some())
        });
        Self { settings, written: written.into_iter().collect() }
    }

    /// Applies each renewal. An unusable one is reported once, and the previous certificates stay.
    pub(super) async fn follow(&self, server: &Server) -> ! {
        if !self.written.iter().any(|(key, _)| is_pem_key(key)) {
            std::future::pending::<!>().await
        }
        let mut last = None;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let mut pairs = self.written.clone();
            let read = move || {
                resolve_placeholders(&mut pairs, &environment().collect(), &is_pem_key).map(|()| pairs)
            };
            let Ok(current) = tokio::task::spawn_blocking(read).await else { continue };
            if last.as_ref() != Some(&current)
                && let Err(why) = current.clone().and_then(|pairs| self.apply(server, pairs))
            {
                tracing::error!("keeping the previous certificates: {why}");
            }
            last = Some(current);
        }
    }

    fn apply(&self, server: &Server, pairs: Pairs) -> Result<(), String> {
        let mut settings = self.settings.clone();
        for (key, value) in pairs.into_iter().filter(|(key, _)| is_pem_key(key)) {
            settings.broker.statics = settings.broker.statics.with_value_in_force(&key, value);
        }
        server.reload(&settings).map(drop).map_err(|error| error.to_string())
    }
}

fn is_pem_key(key: &str) -> bool {
    PEM_KEYS.iter().any(|name| key.ends_with(name))
}
