//! The HTTP client for JWT keys, ACME and traces. It blocks, so each of these has its own thread.

use std::error::Error;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};

use bytes::Bytes;
use headwater_connector::{Cause, Client, ConnectionLimits, Connector, Proxies};
use headwater_store_client::crypto_provider;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use tokio::runtime;
use tokio::sync::oneshot;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use url::Url;

/// The usual value of [`Limits::redirects_max`].
pub(crate) const REDIRECTS_MAX: usize = 10;

const CONNECTION_LIMITS: ConnectionLimits = ConnectionLimits {
    idle_max: usize::MAX,
    idle_timeout: Duration::from_secs(15),
    head_bytes_max: Some(64 * 1024),
};

/// The time that the addresses of a host share, unless the request's own timeout is shorter.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

const USER_AGENT: &str = concat!("headwater/", env!("CARGO_PKG_VERSION"));

type BoxError = Box<dyn Error + Send + Sync>;

/// The limits of one request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// From the first connection to the end of the last response.
    pub(crate) timeout: Option<Duration>,
    /// With 0, a redirect is a response like any other.
    pub(crate) redirects_max: usize,
    /// A longer body is an error of the kind `FileTooLarge`.
    pub(crate) response_bytes_max: usize,
}

/// Its connections run on a thread of their own, which ends with the client. So it notices when a
/// peer closes an idle one, and its caller may be inside another runtime.
#[derive(Debug)]
pub(crate) struct HttpClient {
    client: Client<Full<Bytes>>,
    limits: Limits,
    runtime: runtime::Handle,
    _keeps_thread: oneshot::Sender<()>,
}

impl HttpClient {
    /// A client that uses the proxies of the environment. It trusts the CA certificates in `roots`
    /// or, without them, those that browsers trust.
    pub(crate) fn start(
        limits: Limits,
        roots: Option<Vec<CertificateDer<'static>>>,
    ) -> io::Result<Self> {
        let tls = Arc::new(tls_config(roots)?);
        let connect_timeout = limits.timeout.map_or(CONNECT_TIMEOUT, |it| it.min(CONNECT_TIMEOUT));
        let connector =
            Connector::new(Proxies::from_env(), connect_timeout, move || Ok(Arc::clone(&tls)));
        let client = Client::new(connector, CONNECTION_LIMITS);
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let (handle, (keeps_thread, dropped)) = (runtime.handle().clone(), oneshot::channel());
        thread::Builder::new().name("http_client".to_owned()).spawn(move || {
            let _closed = runtime.block_on(dropped);
        })?;
        Ok(Self { client, limits, runtime: handle, _keeps_thread: keeps_thread })
    }

    /// Waits for the whole response. Each status is a success here.
    pub(crate) fn send(&self, request: Request<Bytes>) -> io::Result<Response<Bytes>> {
        let (client, limits) = (self.client.clone(), self.limits);
        let (sender, receiver) = mpsc::sync_channel(1);
        self.runtime.spawn(async move {
            let timeout = limits.timeout.unwrap_or(Duration::MAX);
            let response = follow_redirects(&client, limits, request);
            drop(sender.send(tokio::time::timeout(timeout, response).await));
        });
        let result = receiver.recv().map_err(io::Error::other)??;
        result.map_err(|error| {
            let is_long = error.is::<LengthLimitError>();
            let kind = if is_long { io::ErrorKind::FileTooLarge } else { io::ErrorKind::Other };
            io::Error::new(kind, Cause::of(&*error))
        })
    }
}

async fn follow_redirects(
    client: &Client<Full<Bytes>>,
    limits: Limits,
    mut request: Request<Bytes>,
) -> Result<Response<Bytes>, BoxError> {
    let Limits { redirects_max, response_bytes_max, .. } = limits;
    for _ in 0..=redirects_max {
        let mut sent = request.clone().map(Full::new);
        let headers = sent.headers_mut();
        headers.entry(header::USER_AGENT).or_insert(HeaderValue::from_static(USER_AGENT));
        headers.entry(header::ACCEPT).or_insert(HeaderValue::from_static("*/*"));
        let (head, body) = client.send(sent).await?.into_parts();
        if redirects_max > 0
            && head.status.is_redirection()
            && let Some(location) = head.headers.get(header::LOCATION)
        {
            request = redirected(&request, head.status, location)?;
            continue;
        }
        let body = Limited::new(body, response_bytes_max).collect().await?;
        return Ok(Response::from_parts(head, body.to_bytes()));
    }
    Err("too many redirects".into())
}

/// The request that follows a redirect. It may go to another host, so it has neither the headers
/// nor the body of `request`.
fn redirected(
    request: &Request<Bytes>,
    status: StatusCode,
    location: &HeaderValue,
) -> Result<Request<Bytes>, BoxError> {
    let method = match (request.method(), status) {
        (method, _) if method.is_safe() => method.clone(),
        (method, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT) => {
            return Err(format!("a {method} is not sent again after a redirect").into());
        }
        _ => Method::GET,
    };
    let url = Url::parse(&request.uri().to_string())?.join(str::from_utf8(location.as_bytes())?)?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(format!("a redirect leads to a URL of the scheme {}", url.scheme()).into());
    }
    Ok(Request::builder().method(method).uri(url.as_str()).body(Bytes::new())?)
}

fn tls_config(roots: Option<Vec<CertificateDer<'static>>>) -> io::Result<ClientConfig> {
    let mut trusted = RootCertStore::empty();
    match roots {
        Some(roots) => _ = trusted.add_parsable_certificates(roots),
        None => trusted.roots = webpki_roots::TLS_SERVER_ROOTS.to_vec(),
    }
    let builder = ClientConfig::builder_with_provider(crypto_provider());
    let builder = builder.with_safe_default_protocol_versions().map_err(io::Error::other)?;
    Ok(builder.with_root_certificates(trusted).with_no_client_auth())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::TcpListener;

    use super::*;

    const LIMITS: Limits =
        Limits { timeout: Some(Duration::from_mins(1)), redirects_max: 2, response_bytes_max: 4 };

    /// The address of a server that gives one response on each connection, and the heads that it
    /// has got, in lower case.
    fn server(responses: &[&'static str]) -> (String, mpsc::Receiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (responses, (sender, heads)) = (responses.to_vec(), mpsc::channel());
        thread::spawn(move || {
            for response in responses {
                let (mut socket, _) = listener.accept().unwrap();
                let lines = BufReader::new(&socket).lines().map(Result::unwrap);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                drop(sender.send(head.join("\n").to_lowercase()));
                let response = format!("HTTP/1.1 {response}");
                let response = response.replacen("\r\n", "\r\nconnection: close\r\n", 1);
                socket.write_all(response.as_bytes()).unwrap();
            }
        });
        (address, heads)
    }

    fn send(limits: Limits, method: Method, url: &str) -> io::Result<Response<Bytes>> {
        let request = Request::builder().method(method).uri(url).header("x-secret", "1");
        HttpClient::start(limits, None)?.send(request.body(Bytes::new()).unwrap())
    }

    const MOVED: &str = "302 Found\r\nlocation: ../b\r\n\r\n";

    #[tokio::test]
    async fn a_redirect_is_followed_without_the_headers_also_inside_a_runtime() {
        let (address, heads) = server(&[MOVED, "200 OK\r\n\r\nkeys"]);
        let response = send(LIMITS, Method::GET, &format!("http://u:p@{address}/a/a")).unwrap();
        assert_eq!(response.body(), "keys");
        let (first, second) = (heads.recv().unwrap(), heads.recv().unwrap());
        assert!(first.contains("x-secret") && first.contains("authorization: basic dtpw"));
        assert!(second.starts_with("get /b ") && !second.contains("x-secret"), "{second}");
    }

    #[test]
    fn redirects_end_at_their_limit_and_never_repeat_a_post() {
        let error = |method, responses: &[_]| {
            let url = format!("http://{}", server(responses).0);
            send(LIMITS, method, &url).unwrap_err().to_string()
        };
        assert_eq!(error(Method::GET, &[MOVED; 3]), "too many redirects");
        assert!(error(Method::POST, &["307 Again\r\nlocation: /\r\n\r\n"]).contains("POST"));
        let url = format!("http://{}", server(&[MOVED]).0);
        let unfollowed = send(Limits { redirects_max: 0, ..LIMITS }, Method::POST, &url);
        assert_eq!(unfollowed.unwrap().status(), StatusCode::FOUND);
    }

    #[test]
    fn a_long_or_late_response_is_an_error() {
        let url = format!("http://{}", server(&["200 OK\r\n\r\n12345"]).0);
        let long = send(LIMITS, Method::GET, &url).unwrap_err();
        assert_eq!(long.kind(), io::ErrorKind::FileTooLarge);

        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", silent.local_addr().unwrap());
        let limits = Limits { timeout: Some(Duration::from_millis(50)), ..LIMITS };
        let late = send(limits, Method::GET, &url).unwrap_err().to_string();
        // On a busy machine, the connection itself may be too late.
        assert!(["timed out", "deadline has elapsed"].contains(&&*late), "{late}");
    }
}
