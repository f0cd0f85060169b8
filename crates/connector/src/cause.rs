//! Finds the cause of a failed request in the errors of the libraries.

use std::error::Error;
use std::{fmt, io, iter};

use tokio_rustls::rustls::{self, CertificateError};

/// Why a request has failed. Its text is the [`root_cause`].
#[derive(Debug)]
pub struct Cause {
    pub(crate) text: String,
    pub(crate) certificate: Option<CertificateFault>,
}

impl Cause {
    /// Keeps only what may be shown of `error`.
    pub fn of(error: &(dyn Error + 'static)) -> Self {
        Self { text: root_cause(error), certificate: CertificateFault::of(error) }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Error for Cause {}

/// Why the certificate of a peer was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertificateFault {
    /// No trusted CA has issued it.
    UnknownIssuer,
    /// It is the certificate of a CA.
    MarkedAsCa,
    /// Any other reason, such as its name or its expiry.
    Other,
}

impl CertificateFault {
    /// `None` unless a certificate has caused `error`.
    pub fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        causes(error).find_map(|cause| match cause.downcast_ref() {
            Some(rustls::Error::InvalidCertificate(error)) => Some(Self::of_rustls(error)),
            _ => cause.downcast_ref::<Cause>()?.certificate,
        })
    }

    fn of_rustls(error: &CertificateError) -> Self {
        match error {
            CertificateError::UnknownIssuer => Self::UnknownIssuer,
            CertificateError::Other(other)
                if other.0.downcast_ref() == Some(&webpki::Error::CaUsedAsEndEntity) =>
            {
                Self::MarkedAsCa
            }
            _ => Self::Other,
        }
    }
}

/// `error` and all errors within it, from the outermost to the innermost.
pub fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| match error.downcast_ref::<io::Error>() {
        // The `source` of an I/O error skips the error that it wraps.
        Some(error) => error.get_ref().map(|inner| inner as _),
        None => error.source(),
    })
}

/// The text of the innermost error. The outer ones may contain URLs, which can contain tokens.
pub fn root_cause(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
