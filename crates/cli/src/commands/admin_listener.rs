//! A client of a broker's admin listener.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use fencepost_client::{Cluster, Connector};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::prelude::*;

const RESPONSE_BYTES_MAX: u64 = 1 << 20;

pub(super) struct AdminListener<'a> {
    scheme: &'a str,
    address: String,
    connector: Arc<dyn Connector>,
}

impl<'a> AdminListener<'a> {
    /// `is_own` means that `url` is the setting of a broker in this container, whose certificate need not name loopback.
    pub(super) fn new(session: &Session, url: &'a str, is_own: bool) -> Result<Self, Failure> {
        let (scheme, address) = url.split_once("://").unwrap_or(("http", url));
        let address = match (scheme, address.split('/').next().and_then(|address| address.rsplit_once(':'))) {
            ("http" | "https", Some(("" | "0.0.0.0", port))) => format!("127.0.0.1:{port}"),
            ("http" | "https", Some(("[::]", port))) => format!("[::1]:{port}"),
            ("http" | "https", Some((host, port))) => format!("{host}:{port}"),
            _ => return Err(Failure::usage(format!("{url} is not HOST:PORT or https://HOST:PORT"))),
        };
        let mut properties = Vec::new();
        if scheme == "https" {
            properties = session.properties()?;
            properties.push(("security.protocol".to_owned(), "SSL".to_owned()));
            properties.extend(
                is_own.then(|| ("enable.ssl.certificate.verification".to_owned(), "false".to_owned())),
            );
        }
        let connector = Cluster::from_properties(&properties)?.connector();
        Ok(Self { scheme, address, connector })
    }

    /// Sends a request without a body. Returns the status and the JSON of the response, or `null` if it has none.
    pub(super) async fn call(
        &self,
        method: &str,
        path: &str,
        limit: Duration,
    ) -> Result<(u16, Value), Failure> {
        let exchange = async {
            let mut stream = self.connector.connect(&self.address).await?;
            // In HTTP/1.0 the body is not chunked and ends with the connection.
            stream
                .write_all(format!("{method} {path} HTTP/1.0\r\nHost: {}\r\n\r\n", self.address).as_bytes())
                .await?;
            stream.flush().await?;
            let mut response = Vec::new();
            let ended = stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response).await;
            let parsed =
                String::from_utf8_lossy(&response).split_once("\r\n\r\n").and_then(|(head, body)| {
                    Some((
                        head.split(' ').nth(1)?.parse().ok()?,
                        serde_json::from_str(body).unwrap_or_default(),
                    ))
                });
            parsed.ok_or_else(|| ended.err())
        };
        let read = tokio::time::timeout(limit, exchange).await;
        read.unwrap_or_else(|elapsed| Err(Some(elapsed.into()))).map_err(|error| self.failure(path, error))
    }

    /// Without an `error`, the response was not what this listener would send.
    pub(super) fn failure(&self, path: &str, error: Option<io::Error>) -> Failure {
        let why = error.map_or("it is not an admin listener".to_owned(), |error| error.to_string());
        Failure::unreachable(format!("cannot read {}://{}{path}: {why}", self.scheme, self.address))
    }
}
