//! TLS certificates: loaded from files, and reloaded when these change. The files are renewed by
//! external tools or by [`acme`].

pub mod acme;
mod file_store;
pub(crate) mod node_key;
pub mod self_signed;
pub(crate) mod to_owner;
mod x509;

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use headwater_store_client::crypto_provider;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio_rustls::rustls;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::{self, PemObject as _};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, UnixTime,
};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{ClientHello, WebPkiClientVerifier};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

use self::acme::Renewer;
pub use self::file_store::beside;
use self::x509::Validity;
use crate::common::metrics::Certificate;
use crate::common::{blocking, text_file};

/// The files for TLS, in PEM format. They are reloaded when they change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tls {
    /// The certificate of the server, followed by the intermediate certificates.
    pub certificate: PathBuf,
    /// The private key of the certificate.
    pub key: PathBuf,
    /// The CA certificates for client certificates. If set, clients without a valid certificate are
    /// refused.
    pub client_ca: Option<PathBuf>,
    /// The revocation lists (CRLs) for client certificates, in one PEM file. If set, each client CA
    /// needs one.
    pub client_crl: Option<PathBuf>,
    /// ACME settings, if the server obtains and renews its certificate itself. Certificate and key
    /// are then in one file ([`acme::Acme::file`]), which the server writes.
    pub acme: Option<acme::Acme>,
}

/// How often the files are checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The protocols offered by ALPN, the preferred one first.
const PROTOCOLS: [&[u8]; 2] = [HTTP_2, b"http/1.1"];

/// The name of HTTP/2 in ALPN.
pub(crate) const HTTP_2: &[u8] = b"h2";

/// The current TLS configuration.
pub(crate) type Current = watch::Receiver<ActiveTls>;

/// The TLS configurations for clients and for ACME.
#[derive(Clone, Default)]
pub(crate) struct ActiveTls {
    /// `None` until there is a first certificate.
    config: Option<Arc<Configs>>,
    /// For the ACME server, while it validates a domain.
    challenge: Option<Arc<ServerConfig>>,
}

/// The TLS configurations with one certificate.
struct Configs {
    to_clients: Arc<ServerConfig>,
    to_owner: Arc<ClientConfig>,
    client_verifier: Option<Arc<dyn ClientCertVerifier>>,
    /// The expiry of the certificate, if it has one.
    until: Option<SystemTime>,
}

impl ActiveTls {
    /// The configuration with which a standby connects to the owner.
    pub(crate) fn to_owner(&self) -> Option<Arc<ClientConfig>> {
        self.config.as_ref().map(|config| Arc::clone(&config.to_owner))
    }

    /// The verifier of client certificates, if clients need one.
    pub(crate) fn client_verifier(&self) -> Option<Arc<dyn ClientCertVerifier>> {
        self.config.as_ref()?.client_verifier.clone()
    }

    /// Whether clients can connect.
    pub(crate) fn is_ready(&self) -> bool {
        self.config.is_some()
    }

    /// The configuration for a client, selected by its `ClientHello`.
    pub(crate) fn to(&self, hello: &ClientHello<'_>) -> Option<Arc<ServerConfig>> {
        let is_challenge =
            hello.alpn().is_some_and(|mut offered| offered.any(|name| name == acme::PROTOCOL));
        let challenge = self.challenge.as_ref().filter(|_| is_challenge);
        challenge.or(self.config.as_ref().map(|config| &config.to_clients)).map(Arc::clone)
    }
}

/// A certificate or key file that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {why}", file.display())]
pub struct BadCertificate {
    /// The file.
    pub file: PathBuf,
    /// The reason.
    pub why: String,
}

/// The loaded certificates, and their files.
pub(crate) struct Certificates {
    files: Tls,
    /// The state of the files when they were loaded.
    seen: Vec<Option<Stamp>>,
    current: watch::Sender<ActiveTls>,
    counts: Arc<Certificate>,
    /// Triggers a renewal at once, if ACME is on.
    renew: Option<mpsc::Sender<()>>,
}

/// Detects that a file was replaced or modified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    bytes: u64,
    modified: (i64, i64),
}

impl Certificates {
    /// Loads the files. Only an ACME certificate may be missing.
    pub(crate) fn load(files: Tls, counts: Arc<Certificate>) -> Result<Self, BadCertificate> {
        let seen = stamps(&files);
        let current = watch::Sender::new(ActiveTls::default());
        let certificates = Self { files, seen, current, counts, renew: None };
        if certificates.files.acme.is_some() && !certificates.files.certificate.exists() {
            if let Some(file) = &certificates.files.client_ca {
                let lists = certificates.files.client_crl.as_deref();
                verifier(file, lists, crypto_provider())?;
            }
        } else {
            certificates.show(read(&certificates.files)?);
        }
        Ok(certificates)
    }

    /// Starts the renewal, if ACME is on.
    pub(crate) fn start_renewal(&mut self) -> Result<(), BadCertificate> {
        let Some(acme) = self.files.acme.clone() else { return Ok(()) };
        let (current, counts) = (self.current.clone(), Arc::clone(&self.counts));
        self.renew = Some(Renewer::start(acme, &self.files, current, counts)?);
        Ok(())
    }

    fn show(&self, config: Configs) {
        let until = config.until;
        self.current.send_modify(|shown| shown.config = Some(Arc::new(config)));
        self.counts.is_good_until(until);
    }

    /// The current TLS configuration, which follows the files.
    pub(crate) fn current(&self) -> Current {
        self.current.subscribe()
    }

    /// Reloads the files when they change, and at a signal of `asked`. While new files are invalid,
    /// the old certificate stays in use. Never returns.
    pub(crate) async fn follow(mut self, mut asked: ReloadSignal) {
        loop {
            let was_asked = tokio::select! {
                () = tokio::time::sleep(CHECK_INTERVAL) => false,
                () = asked.next() => true,
            };
            if was_asked && let Some(renew) = &self.renew {
                let _ended = renew.send(()).is_err();
            }
            let files = self.files.clone();
            // On another thread, so that a hanging disk does not stop the accepting of connections.
            let Ok(seen) = blocking::spawn(move || stamps(&files)).await else { continue };
            let is_awaited = self.files.acme.is_some() && seen.first() == Some(&None);
            if (!was_asked && seen == self.seen) || is_awaited {
                continue;
            }
            self.seen = seen;
            let files = self.files.clone();
            let Ok(read) = blocking::spawn(move || read(&files)).await else { continue };
            match read {
                Ok(read) => {
                    self.show(read);
                    let file = self.files.certificate.display();
                    tracing::info!(%file, "reloaded the certificate");
                }
                Err(error) => {
                    tracing::error!(%error, "cannot use the new certificate; the old one stays");
                }
            }
        }
    }
}

/// The signal that reloads the certificates: SIGHUP, if the server has its own process.
pub(crate) struct ReloadSignal(Option<Signal>);

impl ReloadSignal {
    /// Reloads at SIGHUP.
    pub(crate) fn by_signal() -> io::Result<Self> {
        signal(SignalKind::hangup()).map(|signal| Self(Some(signal)))
    }

    /// Never reloads by signal.
    pub(crate) fn never() -> Self {
        Self(None)
    }

    async fn next(&mut self) {
        match &mut self.0 {
            Some(signal) => drop(signal.recv().await),
            None => std::future::pending().await,
        }
    }
}

fn stamps(files: &Tls) -> Vec<Option<Stamp>> {
    let lists = files.client_crl.as_ref();
    let all = [Some(&files.certificate), Some(&files.key), files.client_ca.as_ref(), lists];
    all.into_iter().flatten().map(|file| Stamp::of(file)).collect()
}

impl Stamp {
    fn of(file: &Path) -> Option<Self> {
        let found = fs::metadata(file).ok()?;
        let modified = (found.mtime(), found.mtime_nsec());
        Some(Self { inode: found.ino(), bytes: found.len(), modified })
    }
}

/// Loads the files into a TLS configuration. Each configuration has new ticket keys, so sessions of
/// older certificates or client CAs are not resumed.
fn read(files: &Tls) -> Result<Configs, BadCertificate> {
    let chain = certificates(&files.certificate)?;
    let key = text_file::read(&files.key)
        .map_err(pem::Error::Io)
        .and_then(|text| PrivateKeyDer::from_pem_slice(&text))
        .map_err(|error| bad(&files.key, pem_problem(&error, "private key")))?;
    make(files, chain, key)
}

/// Like [`read`], for a certificate and its key in `pem`.
fn from_pem(files: &Tls, pem: &[u8]) -> Result<Configs, BadCertificate> {
    let wrong = |error| bad(&files.certificate, pem_problem(&error, "certificate and key"));
    let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(wrong)?;
    make(files, chain, PrivateKeyDer::from_pem_slice(pem).map_err(wrong)?)
}

fn make(
    files: &Tls,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<Configs, BadCertificate> {
    let provider = crypto_provider();
    let validity = chain.first().and_then(|certificate| Validity::of(certificate).ok());
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(|error| bad(&files.certificate, error.to_string()))?;
    let lists = files.client_crl.as_deref();
    let client_verifier =
        files.client_ca.as_ref().map(|file| verifier(file, lists, provider)).transpose()?;
    let builder = match &client_verifier {
        Some(verifier) => builder.with_client_cert_verifier(Arc::clone(verifier)),
        None => builder.with_no_client_auth(),
    };
    let to_owner = to_owner::with_certificate(chain.clone(), key.clone_key());
    let mut config = builder.with_single_cert(chain, key).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            let certificate = files.certificate.display();
            bad(&files.key, format!("the key does not match the certificate in {certificate}"))
        }
        rustls::Error::InvalidCertificate(_) => bad(&files.certificate, error.to_string()),
        _ => bad(&files.key, error.to_string()),
    })?;
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).to_vec();
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    if files.client_ca.is_some() {
        // Only a full handshake checks whether the client certificate has expired or was revoked.
        config.send_tls13_tickets = 0;
    } else {
        // With tickets, sessions of disconnected clients take no memory on the server.
        config.ticketer =
            ring::Ticketer::new().map_err(|error| bad(&files.certificate, error.to_string()))?;
    }
    let to_owner = Arc::new(to_owner.map_err(|error| bad(&files.certificate, error.to_string()))?);
    let until = validity.map(|validity| validity.until);
    Ok(Configs { to_clients: Arc::new(config), to_owner, client_verifier, until })
}

/// Checks that an owner with the same files would accept this node as a client.
pub(crate) fn check_as_client(files: &Tls) -> Result<(), BadCertificate> {
    let Some(ca) = &files.client_ca else { return Ok(()) };
    let refused = |cause: String| {
        let why = format!(
            "a standby connects to the owner with this certificate, but --tls-client-ca would \
             refuse it ({cause}): use one that this CA has issued for servers and clients, or \
             set --redirect"
        );
        bad(&files.certificate, why)
    };
    let chain = certificates(&files.certificate).map_err(|bad| refused(bad.why))?;
    let verifier = verifier(ca, files.client_crl.as_deref(), crypto_provider())?;
    let verified = verifier.verify_client_cert(&chain[0], &chain[1..], UnixTime::now());
    verified.map(drop).map_err(|error| refused(error.to_string()))
}

/// Checks whether a certificate and its private key can be used.
///
/// # Errors
///
/// Names the file that cannot be used, and the reason.
pub fn check_certificate(certificate: &Path, key: &Path) -> Result<(), BadCertificate> {
    let (certificate, key) = (certificate.to_owned(), key.to_owned());
    read(&Tls { certificate, key, client_ca: None, client_crl: None, acme: None }).map(drop)
}

/// The verifier of client certificates: they must be issued by a CA in `file`, and not be revoked
/// by `lists`.
fn verifier(
    file: &Path,
    lists: Option<&Path>,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, BadCertificate> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(file)? {
        roots.add(certificate).map_err(|error| bad(file, error.to_string()))?;
    }
    let mut builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
    if let Some(lists) = lists {
        builder = builder.with_crls(revoked(lists)?).only_check_end_entity_revocation();
    }
    builder.build().map_err(|error| bad(lists.unwrap_or(file), error.to_string()))
}

/// The revocation lists in a file.
fn revoked(file: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, BadCertificate> {
    let wanted = "certificate revocation list";
    let all = text_file::read(file)
        .map_err(pem::Error::Io)
        .and_then(|text| CertificateRevocationListDer::pem_slice_iter(&text).collect())
        .map_err(|error| bad(file, pem_problem(&error, wanted)))?;
    if Vec::is_empty(&all) {
        return Err(bad(file, pem_problem(&pem::Error::NoItemsFound, wanted)));
    }
    Ok(all)
}

pub(crate) fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, BadCertificate> {
    let all = text_file::read(file)
        .map_err(pem::Error::Io)
        .and_then(|text| CertificateDer::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>())
        .map_err(|error| bad(file, pem_problem(&error, "certificate")))?;
    if all.is_empty() {
        return Err(bad(file, pem_problem(&pem::Error::NoItemsFound, "certificate")));
    }
    Ok(all)
}

fn pem_problem(error: &pem::Error, wanted: &str) -> String {
    match error {
        pem::Error::Io(error) => format!("cannot be read: {error}"),
        pem::Error::NoItemsFound => format!("contains no {wanted} in PEM format"),
        other => format!("is not PEM: {other}"),
    }
}

fn bad(file: &Path, why: String) -> BadCertificate {
    BadCertificate { file: file.to_owned(), why }
}
