//! HTTP with this crate's trust stores.

use std::error::Error;
use std::net::IpAddr;

use reqwest::header::LOCATION;
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response, Url};
use rustls::{ClientConfig, RootCertStore};

use crate::config::offer;
use crate::connector::rustls_config;
use crate::{ClientError, Config, TlsConfig};

const REDIRECTS_MAX: usize = 5;
const USER_AGENT: &str = concat!("fencepost/", env!("CARGO_PKG_VERSION"));

/// A client without a time limit, which heeds curl's proxy variables and follows redirects within one server. Errors: a store is unusable.
pub fn builder(tls: &TlsConfig) -> Result<ClientBuilder, String> {
    // reqwest drops a password for a redirect to another server, but sends it again if that server redirects to itself.
    let redirects = Policy::custom(|attempt| {
        match attempt.previous().iter().all(|it| it.origin() == attempt.url().origin()) {
            true => Policy::limited(REDIRECTS_MAX).redirect(attempt),
            false => attempt.stop(),
        }
    });
    Ok(ClientBuilder::new()
        .tls_backend_preconfigured(rustls_config(tls, offer(&[])?)?)
        .redirect(redirects)
        .referer(false)
        .user_agent(USER_AGENT))
}

/// A client of `url` alone: without a proxy, a redirect or a time limit, and with a new connection for each request.
/// For HTTPS it keeps to the `ssl.…` keys among `properties`.
///
/// Errors: [`ClientError::Config`] if those keys or their stores are unusable.
pub fn direct(url: &Url, mut properties: Vec<(String, String)>) -> Result<Client, ClientError> {
    let protocol = if url.scheme() == "https" { "SSL" } else { "PLAINTEXT" };
    properties.push(("security.protocol".to_owned(), protocol.to_owned()));
    let tls = match Config::from_properties(&properties)?.tls {
        Some(tls) => offer(&properties).and_then(|offer| rustls_config(&tls, offer)),
        None => trusting_nobody(),
    };
    let builder = ClientBuilder::new().tls_backend_preconfigured(tls.map_err(ClientError::Config)?);
    let builder =
        builder.no_proxy().redirect(Policy::none()).pool_max_idle_per_host(0).user_agent(USER_AGENT);
    builder.build().map_err(|error| ClientError::Config(describe(error)))
}

/// reqwest needs settings for TLS even for plain HTTP, which must work on a machine without a trust store.
fn trusting_nobody() -> Result<ClientConfig, String> {
    let builder =
        ClientConfig::builder_with_provider(offer(&[])?.provider).with_safe_default_protocol_versions();
    Ok(builder
        .map_err(|error| error.to_string())?
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth())
}

/// Whether a request to `url` would carry the URL's own password across a network in the clear.
pub fn exposes_password(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    url.scheme() == "http" && url.authority().contains('@') && !is_local
}

/// A GET that also follows redirects to other servers, which do not get the URL's password.
pub async fn get(client: &Client, url: Url) -> reqwest::Result<Response> {
    let mut response = client.get(url).send().await?;
    for _ in 0..REDIRECTS_MAX {
        let location = response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
        let Some(next) = location.and_then(|it| response.url().join(it.to_str().ok()?).ok()) else { break };
        response = client.get(next).send().await?;
    }
    Ok(response)
}

/// The whole body. Errors: it breaks off, or exceeds `bytes_max`.
pub async fn body(mut response: Response, bytes_max: usize) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(describe)? {
        body.extend_from_slice(&chunk);
        if body.len() > bytes_max {
            return Err(format!("the response is longer than {bytes_max} bytes"));
        }
    }
    Ok(body)
}

/// The error with its causes, but without the URL, which may hold a secret.
pub fn describe(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
    causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
