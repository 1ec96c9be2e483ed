//! Gets the text of a schema, and of all that it refers to. Source: Confluent Schema Registry API.

use std::collections::{BTreeMap, VecDeque};

use fencepost_client::web::reqwest::{self, StatusCode, Url};
use fencepost_client::{Config, web};
use fencepost_inspect::decoding::SchemaId;
use serde::Deserialize;

use crate::limits::{REFERENCES_MAX, REQUEST_TIME_MAX, SCHEMA_BYTES_MAX};

const PREFIX: &str = "schema.registry.";
/// The properties that Confluent Cloud wants as headers beside a token.
const HEADERS: [(&str, &str); 2] = [
    ("bearer.auth.logical.cluster", "target-sr-cluster"),
    ("bearer.auth.identity.pool.id", "Confluent-Identity-Pool-Id"),
];

pub(crate) struct Client {
    http: reqwest::Client,
    urls: Vec<Url>,
    /// Without [`PREFIX`], which is optional.
    properties: BTreeMap<String, String>,
}

/// A schema as text.
pub(crate) struct Sources {
    pub(crate) format: String,
    pub(crate) root: String,
    /// By the name under which they are referred to.
    pub(crate) references: BTreeMap<String, String>,
}

pub(crate) enum Fault {
    /// Other schemas would fail too.
    Outage(String),
    Schema(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Registered {
    schema: String,
    schema_type: Option<String>,
    references: Option<VecDeque<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i32,
}

impl Sources {
    pub(crate) fn bytes(&self) -> usize {
        self.root.len() + self.references.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>()
    }
}

impl Client {
    pub(crate) fn new(urls: &str, properties: &[(String, String)]) -> Result<Self, String> {
        let url =
            |text: &str| Url::parse(text.trim()).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let urls: Option<Vec<Url>> = urls.split(',').map(url).collect();
        let urls = urls.ok_or("the schema registry's address is not a URL with http:// or https://")?;
        let plain = |(key, value): &(String, String)| {
            (key.trim_start_matches(PREFIX).to_owned(), value.trim().to_owned())
        };
        let properties: Vec<_> = properties.iter().map(plain).collect();
        let invalid = |why: String| format!("the schema registry's TLS settings: {why}");
        let tls = Config::from_properties(&properties).map_err(|error| invalid(error.to_string()))?.tls;
        let http = web::builder(&tls.unwrap_or_default()).map_err(invalid)?;
        // A proxy could read a login that travels without TLS, and cannot reach this machine.
        let has_login = properties.iter().any(|(key, _)| key.contains(".auth."));
        let is_direct = |url: &Url| {
            matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"))
                || (url.scheme() == "http" && (has_login || url.authority().contains('@')))
        };
        let http = if urls.iter().any(is_direct) { http.no_proxy() } else { http };
        let http = http.timeout(REQUEST_TIME_MAX).build().map_err(web::describe)?;
        Ok(Self {
            http,
            urls,
            properties: properties.into_iter().filter(|(_, value)| !value.is_empty()).collect(),
        })
    }

    pub(crate) async fn sources(&self, id: SchemaId) -> Result<Sources, Fault> {
        let kind = if matches!(id, SchemaId::Guid(_)) { "guids" } else { "ids" };
        let root = self.get(&["schemas", kind, &id.to_string()], None).await?;
        let root = root.ok_or_else(|| Fault::Schema("the registry does not have it".to_owned()))?;
        let format = root.schema_type.unwrap_or_else(|| "AVRO".to_owned());
        let mut wanted = root.references.filter(|_| format != "JSON").unwrap_or_default();
        let mut sources = Sources { format, root: root.schema, references: BTreeMap::new() };
        while let Some(Reference { name, subject, version }) = wanted.pop_front() {
            let version = if version < 0 { "latest".to_owned() } else { version.to_string() };
            // Old records outlive the deletion of their subjects.
            let found = self.get(&["subjects", &subject, "versions", &version], Some("deleted=true")).await?;
            let missing =
                || Fault::Schema(format!("the registry lacks version {version} of its reference {subject}"));
            let found = found.ok_or_else(missing)?;
            sources.references.insert(name, found.schema);
            wanted.extend(found.references.unwrap_or_default());
            wanted.retain(|it| !sources.references.contains_key(&it.name));
            let bytes = sources.bytes()
                + wanted.iter().map(|it| size_of_val(it) + it.name.len() + it.subject.len()).sum::<usize>();
            if sources.references.len() > REFERENCES_MAX || bytes > SCHEMA_BYTES_MAX {
                return Err(Fault::Schema(format!(
                    "it has more than {REFERENCES_MAX} references or {SCHEMA_BYTES_MAX} bytes"
                )));
            }
        }
        Ok(sources)
    }

    async fn get(&self, path: &[&str], query: Option<&str>) -> Result<Option<Registered>, Fault> {
        let mut failures = Vec::new();
        for base in &self.urls {
            let mut url = base.clone();
            url.path_segments_mut().expect("an HTTP URL has a path").pop_if_empty().extend(path);
            url.set_query(query);
            match self.request(url).await {
                Ok(found) => return Ok(found),
                Err(why) => failures
                    .push(format!("the schema registry {}: {why}", base.origin().ascii_serialization())),
            }
        }
        Err(Fault::Outage(failures.join("; ")))
    }

    async fn request(&self, url: Url) -> Result<Option<Registered>, String> {
        let has_login = !url.username().is_empty();
        let mut request =
            self.http.get(url).header("Accept", "application/vnd.schemaregistry.v1+json, application/json");
        request = match ["bearer.auth.token", "basic.auth.user.info"]
            .map(|key| self.properties.get(key).filter(|_| !has_login))
        {
            [Some(token), _] => request.bearer_auth(token),
            [None, Some(login)] => {
                let (user, password) = login.split_once(':').unzip();
                request.basic_auth(user.unwrap_or(login), password)
            }
            [None, None] => request,
        };
        for (key, header) in HEADERS {
            if let Some(value) = self.properties.get(key) {
                request = request.header(header, value);
            }
        }
        let response = request.send().await.map_err(web::describe)?;
        match response.status() {
            StatusCode::NOT_FOUND => Ok(None),
            status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => Err(format!(
                "{status}; a login is read from the URL, or from the property basic.auth.user.info or bearer.auth.token"
            )),
            status if !status.is_success() => Err(status.to_string()),
            _ => serde_json::from_slice(&web::body(response, SCHEMA_BYTES_MAX).await?)
                .map(Some)
                .map_err(|_| "its answer is not a schema".to_owned()),
        }
    }
}
