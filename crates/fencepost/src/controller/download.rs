//! Gets files from a Maven repository, with the system's certificate authorities and curl's proxy variables.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use fencepost_client::Stream;
use fencepost_input::{Variables, environment};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HOST, HeaderName, LOCATION, PROXY_AUTHORIZATION, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::address::Address;

const REDIRECTS_MAX: usize = 5;
/// The longest wait for a response, and for the next bytes of it.
const SILENCE_MAX: Duration = Duration::from_secs(20);
const FILE_TIME_MAX: Duration = Duration::from_secs(900);

/// It is displayed without the password that its URL may have.
pub struct Repository {
    base: Url,
    tls: TlsConnector,
    variables: Variables,
}

#[derive(Clone)]
struct Url {
    has_tls: bool,
    /// `USER:PASSWORD`, percent-encoded.
    user: Option<String>,
    /// The value of the Host header.
    authority: String,
    address: Address,
    /// With the query.
    path: String,
}

impl Repository {
    pub fn new(url: &str) -> Result<Self> {
        let base = Url::parse(url).context("the mirror is not a URL with http:// or https://")?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        #[expect(deprecated, reason = "ring has no post-quantum key exchange")]
        let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config =
            config.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
        Ok(Self { base, tls: Arc::new(config).into(), variables: environment().collect() })
    }

    /// The content of a file. `progress` is told how much of it has arrived.
    pub fn get(&self, path: &str, bytes_max: usize, progress: &dyn Fn(usize)) -> Result<Vec<u8>> {
        let url =
            Url { path: format!("{}/{path}", self.base.path.trim_end_matches('/')), ..self.base.clone() };
        let silent = |_| anyhow!("nothing came for {} s", SILENCE_MAX.as_secs());
        let read = async {
            let mut body = timeout(SILENCE_MAX, self.follow(url)).await.map_err(silent)??;
            let mut content = Vec::new();
            while let Some(frame) = timeout(SILENCE_MAX, body.frame()).await.map_err(silent)? {
                content.extend_from_slice(&frame?.into_data().unwrap_or_default());
                ensure!(content.len() <= bytes_max, "it is longer than the pinned {bytes_max} bytes");
                progress(content.len());
            }
            Ok(content)
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let content = runtime.block_on(async { timeout(FILE_TIME_MAX, read).await? });
        // A pending name lookup must not outlast the limit.
        runtime.shutdown_background();
        content
    }

    async fn follow(&self, mut url: Url) -> Result<Incoming> {
        for _ in 0..=REDIRECTS_MAX {
            let response = self.request(&url).await?;
            if response.status().is_success() {
                return Ok(response.into_body());
            }
            let location = response.headers().get(LOCATION).filter(|_| response.status().is_redirection());
            let next = location.and_then(|location| url.redirected(location.to_str().ok()?));
            url = next.with_context(|| format!("the response is {}", response.status()))?;
        }
        bail!("there are more than {REDIRECTS_MAX} redirects")
    }

    async fn request(&self, url: &Url) -> Result<Response<Incoming>> {
        let request = url.authorize(Request::get(&url.path).header(HOST, &url.authority), AUTHORIZATION);
        let Some(proxy) = url.proxy(&self.variables)? else {
            return send(self.connect(url).await?, request).await;
        };
        let stream = self.connect(&proxy).await.with_context(|| format!("the proxy {}", proxy.address))?;
        if !url.has_tls {
            let request = request.uri(format!("http://{}{}", url.authority, url.path));
            return send(stream, proxy.authorize(request, PROXY_AUTHORIZATION)).await;
        }
        let tunnel = Request::connect(url.address.to_string()).header(HOST, url.address.to_string());
        let response = send(stream, proxy.authorize(tunnel, PROXY_AUTHORIZATION)).await?;
        ensure!(
            response.status().is_success(),
            "the proxy {} responds with {}",
            proxy.address,
            response.status()
        );
        let tunnel = TokioIo::new(hyper::upgrade::on(response).await?);
        send(self.secure(Box::new(tunnel), url).await?, request).await
    }

    async fn connect(&self, url: &Url) -> Result<Box<dyn Stream>> {
        let stream = Box::new(TcpStream::connect(url.address.to_string()).await?);
        if url.has_tls { self.secure(stream, url).await } else { Ok(stream) }
    }

    async fn secure(&self, stream: Box<dyn Stream>, url: &Url) -> Result<Box<dyn Stream>> {
        Ok(Box::new(self.tls.connect(url.address.host.clone().try_into()?, stream).await?))
    }
}

impl fmt::Display for Repository {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.base.authority)
    }
}

async fn send(stream: Box<dyn Stream>, request: Builder) -> Result<Response<Incoming>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    let request = request.header(USER_AGENT, concat!("fencepost/", env!("CARGO_PKG_VERSION")));
    Ok(sender.send_request(request.body(Empty::<Bytes>::new())?).await?)
}

impl Url {
    fn parse(text: &str) -> Option<Self> {
        let uri: Uri = text.parse().ok()?;
        let has_tls = uri.scheme_str().filter(|scheme| ["http", "https"].contains(scheme))? == "https";
        let mut parts = uri.authority()?.as_str().rsplitn(2, '@').map(str::to_owned);
        let (authority, user) = (parts.next()?, parts.next());
        let usual_port = if has_tls { 443 } else { 80 };
        let address =
            if authority == uri.host()? { format!("{authority}:{usual_port}") } else { authority.clone() };
        Some(Self {
            has_tls,
            user,
            authority,
            address: address.parse().ok()?,
            path: uri.path_and_query()?.to_string(),
        })
    }

    /// The password goes only to the server that it was given for.
    fn redirected(&self, location: &str) -> Option<Self> {
        if location.starts_with('/') && !location.starts_with("//") {
            return Some(Self { path: location.to_owned(), ..self.clone() });
        }
        let next = Self::parse(location)?;
        let is_same = next.address == self.address && next.has_tls == self.has_tls;
        Some(Self { user: self.user.clone().filter(|_| is_same), ..next })
    }

    fn authorize(&self, request: Builder, header: HeaderName) -> Builder {
        let Some(user) = &self.user else { return request };
        let user: Vec<u8> = percent_encoding::percent_decode_str(user).collect();
        request.header(header, format!("Basic {}", BASE64.encode(user)))
    }

    fn proxy(&self, variables: &Variables) -> Result<Option<Self>> {
        let get = |name: &str| {
            variables
                .get(name)
                .or(variables.get(&name.to_ascii_uppercase()))
                .filter(|value| !value.is_empty())
        };
        let covers = |entry: &str| {
            let entry = entry.trim().to_ascii_lowercase();
            let domain = format!(".{}", entry.trim_start_matches(['*', '.']));
            entry == "*"
                || entry == self.address.to_string()
                || format!(".{}", self.address.host).ends_with(&domain)
        };
        let is_exempt = get("no_proxy").is_some_and(|list| list.split(',').any(covers));
        let given = get(if self.has_tls { "https_proxy" } else { "http_proxy" }).or(get("all_proxy"));
        let Some(given) = given.filter(|_| !is_exempt) else { return Ok(None) };
        let url = if given.contains("://") { given.clone() } else { format!("http://{given}") };
        Self::parse(&url).map(Some).context("the proxy variable is not a URL with http:// or https://")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `no_proxy` names whole labels.
    #[test]
    fn the_variables_choose_the_proxy() {
        let variables = [("HTTPS_PROXY", "a:1"), ("all_proxy", "https://b"), ("no_proxy", "x, .shop.test,")];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let proxy =
            |url| Url::parse(url).unwrap().proxy(&variables).unwrap().map(|it| it.address.to_string());
        assert_eq!(proxy("https://workshop.test").as_deref(), Some("a:1"));
        assert_eq!(proxy("http://workshop.test").as_deref(), Some("b:443"));
        assert_eq!(proxy("https://maven.shop.test:8443/all"), None);
    }

    /// Repositories often redirect to a store of objects.
    #[test]
    fn a_password_stays_with_its_server() {
        let url = Url::parse("https://ann:secret@maven.test/a").unwrap();
        let locations = ["/b", "https://maven.test/b", "http://maven.test:443/b", "https://store.test/b"];
        assert_eq!(
            locations.map(|it| url.redirected(it).unwrap().user.is_some()),
            [true, true, false, false]
        );
    }
}
