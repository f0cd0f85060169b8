//! Reads the JWK set from a file or URL.

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fmt, fs};

use bytes::Bytes;
use headwater_connector::CertificateFault;
use http::Request;
use jsonwebtoken::jwk::Jwk;
use serde::Deserialize;
use serde_json::Value;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use crate::common::http_client::{HttpClient, Limits, REDIRECTS_MAX};
use crate::common::text_file;

/// The largest JWK set, in bytes.
const SET_BYTES_MAX: usize = 1024 * 1024;
/// The timeout of a fetch.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Where the JWK set is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A file.
    File(PathBuf),
    /// An `http` or `https` URL.
    Url(String),
}

/// Why the JWK set could not be loaded.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the JWT keys from {origin}: {cause}")]
pub struct BadKeys {
    pub(super) origin: Source,
    pub(super) cause: io::Error,
}

/// A JWK set. A malformed key does not invalidate the others (RFC 7517 §5).
#[derive(Deserialize)]
pub(super) struct KeySet {
    keys: Vec<Value>,
}

/// A well-formed key of a set.
pub(super) struct ListedKey {
    pub(super) jwk: Jwk,
    /// Its `alg`, of which the library does not know all values.
    pub(super) algorithm_name: Option<String>,
}

impl KeySet {
    fn parse(bytes: &[u8]) -> io::Result<Self> {
        serde_json::from_slice(&text_file::plain(bytes)).map_err(|error| {
            io::Error::other(format!(
                "it is no JWK set ({error}); --jwt-keys takes the jwks_uri of the provider's \
                 OpenID configuration"
            ))
        })
    }

    pub(super) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn well_formed(&self) -> impl Iterator<Item = ListedKey> {
        self.keys.iter().cloned().filter_map(|mut key| {
            // Some providers pad the numbers of a key, which the library refuses.
            for name in ["n", "e", "x", "y"] {
                if let Some(Value::String(number)) = key.get_mut(name) {
                    number.truncate(number.trim_end_matches('=').len());
                }
            }
            let algorithm_name = key["alg"].as_str().map(str::to_owned);
            Some(ListedKey { jwk: serde_json::from_value(key).ok()?, algorithm_name })
        })
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Url(url) => f.write_str(url),
        }
    }
}

impl Source {
    /// Parses a URL or the path of a file.
    pub fn parse(text: &str) -> Self {
        if text.starts_with("https://") || text.starts_with("http://") {
            Self::Url(text.to_owned())
        } else {
            Self::File(text.into())
        }
    }

    /// Reads the current set. `ca` is the file of the CA certificates for a URL.
    pub(super) fn read(&self, ca: Option<&Path>) -> Result<KeySet, BadKeys> {
        let bytes = match self {
            Self::File(path) => fs::File::open(path).and_then(limited),
            Self::Url(url) => fetch(url, ca),
        };
        let keys = bytes.and_then(|bytes| KeySet::parse(&bytes));
        keys.map_err(|cause| BadKeys { origin: self.clone(), cause })
    }

    /// When the file was last modified.
    pub(super) fn changed_at(&self) -> Option<SystemTime> {
        match self {
            Self::File(path) => fs::metadata(path).and_then(|file| file.modified()).ok(),
            Self::Url(_) => None,
        }
    }
}

fn fetch(url: &str, ca: Option<&Path>) -> io::Result<Vec<u8>> {
    let roots = ca.map(trusted_roots).transpose()?;
    let limits = Limits {
        timeout: Some(FETCH_TIMEOUT),
        redirects_max: REDIRECTS_MAX,
        response_bytes_max: SET_BYTES_MAX,
    };
    let request = Request::get(url).body(Bytes::new()).map_err(io::Error::other)?;
    let response = HttpClient::start(limits, roots)?.send(request).map_err(explain)?;
    if !response.status().is_success() {
        return Err(io::Error::other(format!("http status: {}", response.status().as_u16())));
    }
    Ok(response.into_body().into())
}

/// Says what to do about a failed fetch.
fn explain(error: io::Error) -> io::Error {
    let certificate = CertificateFault::of(&error);
    if certificate == Some(CertificateFault::UnknownIssuer) {
        io::Error::other("its certificate is of an unknown CA; name that CA with --jwt-ca")
    } else if certificate == Some(CertificateFault::MarkedAsCa) {
        io::Error::other(
            "its certificate is marked as a CA; issue one with basicConstraints=CA:FALSE, and \
             name it or its CA with --jwt-ca",
        )
    } else if error.kind() == io::ErrorKind::FileTooLarge {
        too_large()
    } else {
        error
    }
}

/// The certificates in a PEM file, up to the first damaged one. Each fetch reads the file again, so
/// that the CA can be replaced.
pub(super) fn trusted_roots(file: &Path) -> io::Result<Vec<CertificateDer<'static>>> {
    let bad = |reason: &str| io::Error::other(format!("--jwt-ca {}: {reason}", file.display()));
    let pem = text_file::read(file).map_err(|error| bad(&error.to_string()))?;
    let roots: Vec<_> = CertificateDer::pem_slice_iter(&pem).map_while(Result::ok).collect();
    if roots.is_empty() {
        return Err(bad("the file has no certificate in PEM format"));
    }
    Ok(roots)
}

fn limited(source: impl io::Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(SET_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > SET_BYTES_MAX {
        return Err(too_large());
    }
    Ok(bytes)
}

fn too_large() -> io::Error {
    io::Error::other("it is larger than 1 MiB")
}
