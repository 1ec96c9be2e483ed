//! How a byte stream to a broker is opened: TCP with optional TLS, or whatever the caller plugs in.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use fencepost_keystore::{ServerVerifier, parse, read_keystore, read_truststore};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::config::split_address;
use crate::{ClientError, Config, TlsConfig};

/// A byte stream to a broker.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A stream that is being opened.
pub type Connecting<'a> = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send + 'a>>;

/// Opens streams, including any TLS. The caller applies the timeout and logs in.
pub trait Connector: Send + Sync {
    /// Opens a stream to `host:port`.
    fn connect<'a>(&'a self, address: &'a str) -> Connecting<'a>;
}

/// The connector for real sockets.
pub(crate) struct Tcp(Option<TlsConnector>);

impl Tcp {
    /// Reads the stores.
    pub(crate) fn new(tls: Option<&TlsConfig>) -> Result<Self, ClientError> {
        tls.map(tls_connector).transpose().map(Self).map_err(ClientError::Config)
    }
}

impl Config {
    /// A connector with the stores for TLS as they are on disk now. Errors: [`ClientError::Config`] if they are unusable.
    pub fn connector(&self) -> Result<Arc<dyn Connector>, ClientError> {
        Ok(Arc::new(Tcp::new(self.tls.as_ref())?))
    }
}

impl Connector for Tcp {
    fn connect<'a>(&'a self, address: &'a str) -> Connecting<'a> {
        Box::pin(async move {
            let invalid = || io::Error::new(io::ErrorKind::InvalidInput, "not a valid HOST:PORT");
            let (host, port) = split_address(address).ok_or_else(invalid)?;
            let socket = TcpStream::connect((host, port)).await?;
            socket.set_nodelay(true)?;
            let Some(tls) = &self.0 else { return Ok(Box::new(socket) as Box<dyn Stream>) };
            let name = ServerName::try_from(host.to_owned()).map_err(|_| invalid())?;
            Ok(Box::new(tls.connect(name, socket).await?))
        })
    }
}

fn tls_connector(tls: &TlsConfig) -> Result<TlsConnector, String> {
    #[expect(deprecated, reason = "ring has no post-quantum key exchange (decision 46)")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = ServerVerifier::new(trusted(tls)?, &provider, tls.check)
        .map_err(|error| format!("the trust store is unusable: {error}"))?;
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some(first) = tls.keystore.first() else { return Ok(Arc::new(builder.with_no_client_auth()).into()) };
    let parts: Result<Vec<_>, _> = tls.keystore.iter().map(|store| store.read("key")).collect();
    let key = read_keystore(&parts?.concat(), tls.keystore_password.expose(), tls.key_password.expose())
        .map_err(|why| first.fault("key", &why))?;
    Ok(Arc::new(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))).into())
}

fn trusted(tls: &TlsConfig) -> Result<Vec<CertificateDer<'static>>, String> {
    let mut found = match &tls.truststore {
        None => rustls_native_certs::load_native_certs().certs,
        Some(store) if store.path().is_some_and(|path| path.is_dir()) => {
            rustls_native_certs::load_certs_from_paths(None, store.path()).certs
        }
        Some(store) => {
            return read_truststore(&store.read("trust")?, tls.truststore_password.expose())
                .map_err(|why| store.fault("trust", &why));
        }
    };
    // One odd certificate must not make a system's whole collection unusable.
    found.retain(|bytes| parse(bytes).is_some() && RootCertStore::empty().add(bytes.clone()).is_ok());
    Ok(found)
}
