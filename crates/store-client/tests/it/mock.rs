//! An HTTP server on loopback with scripted responses.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use headwater_store_client::{ObjectStore, Result, connect_with};
use parking_lot::Mutex;
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

pub(crate) type Store = Arc<dyn ObjectStore>;
type Respond = dyn Fn(&str, &mut dyn Write) -> io::Result<()> + Send + Sync;

pub(crate) struct Mock {
    pub(crate) url: String,
    pub(crate) connections: AtomicUsize,
    heads: Mutex<Vec<String>>,
    respond: Box<Respond>,
}

impl Mock {
    pub(crate) fn always(response: String) -> Arc<Self> {
        Self::with(move |_| response.clone())
    }

    pub(crate) fn with(respond: impl Fn(&str) -> String + Send + Sync + 'static) -> Arc<Self> {
        Self::start(None, Box::new(move |head, out| out.write_all(respond(head).as_bytes())))
    }

    /// An error of `respond` closes the connection.
    pub(crate) fn start(tls: Option<Arc<ServerConfig>>, respond: Box<Respond>) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let mock = Arc::new(Self { url, connections: 0.into(), heads: Mutex::default(), respond });
        let server = mock.clone();
        thread::spawn(move || {
            while let Ok((stream, _)) = listener.accept() {
                server.connections.fetch_add(1, Ordering::Relaxed);
                let server = server.clone();
                let tls = tls.clone().map(|tls| ServerConnection::new(tls).unwrap());
                thread::spawn(move || match tls {
                    Some(tls) => server.serve(StreamOwned::new(tls, stream)),
                    None => server.serve(stream),
                });
            }
        });
        mock
    }

    fn serve(&self, stream: impl Read + Write) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if stream.read_line(&mut head)? == 0 {
                    return Ok(());
                }
            }
            let len = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            stream.read_exact(&mut vec![0; len.map_or(0, |len| len.parse().unwrap())])?;
            self.heads.lock().push(head.clone());
            (self.respond)(&head, stream.get_mut())?;
        }
    }

    pub(crate) fn requests(&self) -> usize {
        self.heads.lock().len()
    }

    pub(crate) fn heads(&self) -> Vec<String> {
        self.heads.lock().clone()
    }

    #[track_caller]
    pub(crate) fn assert_last_has(&self, part: &str) {
        let head = self.heads.lock().last().cloned().unwrap();
        assert!(head.contains(part), "{part:?} is not in {head}");
    }

    pub(crate) fn s3(&self) -> Store {
        self.connect("s3", &[]).unwrap()
    }

    /// A client for which each endpoint is this server, unless `overrides` names another one.
    pub(crate) fn connect(&self, scheme: &str, overrides: &[(&str, &str)]) -> Result<Store> {
        let defaults = [
            ("AWS_ACCESS_KEY_ID", "static-id"),
            ("AWS_SECRET_ACCESS_KEY", "hidden"),
            ("AWS_ENDPOINT_URL", &self.url),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", &self.url),
            ("AZURE_STORAGE_ACCOUNT", "account"),
            ("AZURE_STORAGE_KEY", "a2V5"),
            ("AZURE_STORAGE_ENDPOINT", &self.url),
            ("AZURE_AUTHORITY_HOST", &self.url),
            ("IDENTITY_ENDPOINT", &self.url),
            ("STORAGE_EMULATOR_HOST", &self.url),
            ("GOOGLE_BASE_URL", &self.url),
            ("GCE_METADATA_HOST", &self.url),
        ];
        connect_with(&format!("{scheme}://bucket/a").parse().unwrap(), &|wanted| {
            let (_, value) = overrides.iter().chain(&defaults).find(|(name, _)| *name == wanted)?;
            Some((*value).to_owned())
        })
    }
}

/// A response of a store.
pub(crate) fn response(status: u16, body: &str) -> String {
    with_headers(status, "etag: \"1\"\r\nx-amz-request-id: 1\r\n", body)
}

pub(crate) fn with_headers(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} \r\n{headers}content-length: {}\r\n\r\n{body}", body.len())
}

pub(crate) fn failure(status: u16, code: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code><Message>hidden</Message></Error>"))
}

/// Writes a file and returns its path.
pub(crate) fn file(name: &str, text: &str) -> String {
    let path = format!("{}/objects-{name}", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&path, text).unwrap();
    path
}

pub(crate) fn tls_config(
    certificate: &rcgen::Certificate,
    key: rcgen::KeyPair,
) -> Arc<ServerConfig> {
    let builder = ServerConfig::builder_with_provider(headwater_store_client::crypto_provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    Arc::new(builder.with_single_cert(vec![certificate.der().clone()], key.into()).unwrap())
}
