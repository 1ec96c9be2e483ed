//! Fetches the identity providers' keys for OAUTHBEARER, from a file or over HTTP. Redirects are not followed.
//!
//! Source: KIP-768.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use fencepost_broker::{Broker, JwksSettings, JwksSource};
use fencepost_security::sasl::{JWKS_BYTES_MAX, KeySet};
use hyper::header::{ACCEPT, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use tokio::sync::Notify;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsConnector;

use crate::error::ServerError;
use crate::http_client::{self, Fetched};

/// The longest that one fetch may take.
const FETCH_TIME_MAX: Duration = Duration::from_secs(10);
/// The least time between two fetches that tokens with an unknown key cause.
const MISS_PAUSE: Duration = Duration::from_secs(10);
/// The least time between any two fetches, whatever the settings say.
const PAUSE_MS_MIN: i64 = 10;

/// Loads every listener's keys, and keeps them fresh until the returned tasks are dropped.
///
/// Errors: a URL is invalid, or gives no usable key within `sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms`.
pub(crate) async fn start(broker: &Broker) -> Result<JoinSet<()>, ServerError> {
    let mut tasks = JoinSet::new();
    for (listener, source) in broker.jwks_sources() {
        // The URL is left out of messages, because it may hold a secret.
        let failed = |why| {
            ServerError::Configuration(format!(
                "listener {listener}: sasl.oauthbearer.jwks.endpoint.url: {why}"
            ))
        };
        let location = Location::of(&source.settings).map_err(failed)?;
        if matches!(location, Location::Web { tls: None, .. }) {
            tracing::warn!(
                listener,
                "the JWKS is fetched without TLS: anyone who can alter it can log in as any user"
            );
        }
        source.install(first_keys(&location, &source.settings).await.map_err(failed)?);
        let missed = Arc::new(Notify::new());
        tasks.spawn(refresh(listener.clone(), location, Arc::clone(source), Arc::clone(&missed)));
        source.watch_misses(move || missed.notify_one());
    }
    Ok(tasks)
}

async fn first_keys(location: &Location, settings: &JwksSettings) -> Fetched<KeySet> {
    let (begun, mut failures) = (Instant::now(), 0);
    loop {
        let pause = backoff(settings, failures);
        let fetched = location.fetch().await;
        let may_retry = matches!(location, Location::Web { .. })
            && begun.elapsed() + pause <= span(settings.backoff_ms_max);
        match fetched {
            Ok(keys) if keys.is_empty() => return Err("the JWKS has no supported signing key".into()),
            Err(_) if may_retry => sleep(pause).await,
            fetched => return fetched,
        }
        failures += 1;
    }
}

/// While the provider fails, the last keys stay in use. An empty JWKS is no failure: it revokes them.
async fn refresh(listener: String, location: Location, source: Arc<JwksSource>, missed: Arc<Notify>) {
    let mut heeds_misses_from = Instant::now();
    loop {
        let miss = async {
            sleep_until(heeds_misses_from).await;
            missed.notified().await;
        };
        if timeout(span(source.settings.refresh_ms), miss).await.is_ok() {
            heeds_misses_from = Instant::now() + MISS_PAUSE;
        }
        let mut failures = 0_u32;
        let keys = loop {
            match location.fetch().await {
                Ok(keys) => break keys,
                Err(error) if failures.count_ones() <= 1 => {
                    tracing::warn!(listener, %error, retries = failures, "the JWKS cannot be fetched; the last keys stay in use");
                }
                Err(_) => {}
            }
            sleep(backoff(&source.settings, failures)).await;
            failures = failures.saturating_add(1);
        };
        source.install(keys);
    }
}

/// The pause after a failed fetch that followed `failures` others.
fn backoff(settings: &JwksSettings, failures: u32) -> Duration {
    span(settings.backoff_ms)
        .saturating_mul(2_u32.saturating_pow(failures))
        .min(span(settings.backoff_ms_max))
}

fn span(ms: i64) -> Duration {
    Duration::from_millis(ms.max(PAUSE_MS_MIN).unsigned_abs())
}

enum Location {
    File(String),
    Web { url: Uri, tls: Option<TlsConnector> },
}

impl Location {
    fn of(settings: &JwksSettings) -> Fetched<Self> {
        if let Some(path) = settings.url.strip_prefix("file:") {
            return Ok(Self::File(path.strip_prefix("//").unwrap_or(path).to_owned()));
        }
        let url = http_client::parse_url(&settings.url)?;
        let tls = match url.scheme_str() {
            Some("http") => None,
            Some("https") => Some(connector(settings)?),
            Some(_) | None => return Err("it must begin with file:, http: or https:".into()),
        };
        Ok(Self::Web { url, tls })
    }

    async fn fetch(&self) -> Fetched<KeySet> {
        let document = match self {
            Self::File(path) => read(path.clone()).await?,
            Self::Web { url, tls } => timeout(FETCH_TIME_MAX, download(url, tls.as_ref())).await??,
        };
        Ok(spawn_blocking(move || KeySet::parse(&document)).await??)
    }
}

/// Trusts the login module's trust store, or else the system's.
fn connector(settings: &JwksSettings) -> Fetched<TlsConnector> {
    let option = |name: &str| settings.truststore.expose().get(&format!("ssl.truststore.{name}"));
    let store = match option("location") {
        Some(path) => {
            Some(std::fs::read(path).map_err(|error| format!("the trust store cannot be read: {error}"))?)
        }
        None => option("certificates").map(|pem| pem.clone().into_bytes()),
    };
    http_client::connector(store, option("password").map_or("", String::as_str))
}

/// Reads just enough of an oversized file for [`KeySet::parse`] to refuse it.
async fn read(path: String) -> Fetched<Vec<u8>> {
    spawn_blocking(move || {
        let mut document = Vec::new();
        std::fs::File::open(path)?.take(JWKS_BYTES_MAX as u64 + 1).read_to_end(&mut document)?;
        Ok(document)
    })
    .await?
}

async fn download(url: &Uri, tls: Option<&TlsConnector>) -> Fetched<Vec<u8>> {
    let request = Request::get(url)
        .header(ACCEPT, "application/jwk-set+json, application/json")
        .header(USER_AGENT, "fencepost")
        .body(bytes::Bytes::new())?;
    let response = http_client::send(request, tls, JWKS_BYTES_MAX).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("the provider responded with {}", response.status()).into());
    }
    Ok(response.into_body().into())
}
