//! One HTTP request on a connection of its own, for the JWKS and for traces. Redirects are not followed.

use std::error::Error;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use hyper::body::Body as _;
use hyper::header::HOST;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use crate::tls::read_truststore;
use crate::transport::Stream;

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

/// Trusts `store`, or else the system's authorities.
pub(crate) fn connector(store: Option<Vec<u8>>, password: &str) -> Fetched<TlsConnector> {
    let trusted = match store {
        Some(store) => read_truststore(&store, password).map_err(|why| format!("the trust store {why}"))?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted);
    #[expect(deprecated, reason = "ring has no post-quantum key exchange (decision 46)")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(Arc::new(config).into())
}

/// Sends a request with an absolute URL. Stops reading the response's body once it exceeds `bytes_max`. Has no time limit.
pub(crate) async fn send(
    mut request: Request<Bytes>,
    tls: Option<&TlsConnector>,
    bytes_max: usize,
) -> Fetched<Response<Bytes>> {
    let url = request.uri().clone();
    let authority = url.authority().ok_or("it has no host")?;
    *request.uri_mut() = url.path_and_query().map_or("/", |path| path.as_str()).parse()?;
    request.headers_mut().insert(HOST, authority.as_str().parse()?);
    let host = authority.host().trim_matches(['[', ']']);
    let port = authority.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
    let stream = TcpStream::connect((host, port)).await?;
    let stream: Box<dyn Stream> = match tls {
        Some(tls) => Box::new(tls.connect(ServerName::try_from(host.to_owned())?, stream).await?),
        None => Box::new(stream),
    };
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
