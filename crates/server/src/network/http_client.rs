//! One HTTP request on a connection of its own, for the JWKS and for traces. Redirects are not followed.

use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use fencepost_client::{Config, Connector};
use hyper::body::Body as _;
use hyper::header::HOST;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;

/// The error is a message for the operator. It never has the URL, which may hold a secret.
pub(crate) type Fetched<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Parses a URL that has no user name.
pub(crate) fn parse_url(text: &str) -> Fetched<Uri> {
    let url: Uri = text.parse()?;
    if url.authority().is_some_and(|authority| authority.as_str().contains('@')) {
        return Err("a user name in the URL is not supported".into());
    }
    Ok(url)
}

/// The broker's keys that also restrict its HTTPS requests.
pub(crate) const RESTRICTIONS: [&str; 2] = ["ssl.enabled.protocols", "ssl.cipher.suites"];

/// A connector for `url`; `None` unless its scheme is HTTP or HTTPS. `tls` has the `ssl.…` properties of a Kafka client.
pub(crate) fn connector(url: &Uri, mut tls: Vec<(String, String)>) -> Fetched<Option<Arc<dyn Connector>>> {
    let protocol = match url.scheme_str() {
        Some("http") => "PLAINTEXT",
        Some("https") => "SSL",
        Some(_) | None => return Ok(None),
    };
    tls.push(("security.protocol".to_owned(), protocol.to_owned()));
    Ok(Some(Config::from_properties(&tls)?.restricted_connector(&tls)?))
}

/// Sends a request with an absolute URL. Stops reading the response's body once it exceeds `bytes_max`. Has no time limit.
pub(crate) async fn send(
    mut request: Request<Bytes>,
    connector: &dyn Connector,
    bytes_max: usize,
) -> Fetched<Response<Bytes>> {
    let url = request.uri().clone();
    let authority = url.authority().ok_or("it has no host")?;
    *request.uri_mut() = url.path_and_query().map_or("/", |path| path.as_str()).parse()?;
    request.headers_mut().insert(HOST, authority.as_str().parse()?);
    let port = authority.port_u16().unwrap_or(if url.scheme_str() == Some("https") { 443 } else { 80 });
    let stream = connector.connect(&format!("{}:{port}", authority.host())).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // Dropping the set closes the socket, also after a timeout.
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let ((head, mut body), mut bytes) =
        (sender.send_request(request.map(Body::from)).await?.into_parts(), Vec::new());
    while bytes.len() <= bytes_max
        && let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await
    {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(Response::from_parts(head, bytes.into()))
}
