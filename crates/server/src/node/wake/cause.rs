//! Turns the errors of sockets, TLS and HTTP into sentences for `last_error`.

use std::error::Error as _;
use std::io::{self, ErrorKind};

use derive_more::Display;
use tokio_rustls::rustls::{self, AlertDescription, CertificateError};

/// The other end of a connection. Customers read the errors, so these have no address.
#[derive(Debug, Clone, Copy, Display)]
pub(super) enum Peer {
    #[display("the receiver")]
    Receiver,
    #[display("the proxy")]
    Proxy,
}

pub(super) fn of_http(peer: Peer, error: &hyper::Error) -> String {
    match error.source().and_then(|source| source.downcast_ref()) {
        Some(error) => of_socket(peer, error),
        None if error.is_parse_too_large() => format!("the headers of {peer} are too long"),
        None if error.is_parse() => format!("the answer of {peer} is not HTTP/1.1"),
        None => of_socket(peer, &ErrorKind::UnexpectedEof.into()),
    }
}

pub(super) fn of_socket(peer: Peer, error: &io::Error) -> String {
    if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        return of_tls(peer, error);
    }
    match error.kind() {
        ErrorKind::ConnectionRefused => format!("{peer} refused the connection"),
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            format!("{peer} closed the connection without an answer")
        }
        _ => format!("the connection to {peer} failed: {error}"),
    }
}

fn of_tls(peer: Peer, error: &rustls::Error) -> String {
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage, PeerIncompatible};
    match error {
        InvalidCertificate(error) => format!("the certificate of {peer} {}", defect(error)),
        InvalidMessage(_) => format!("{peer} does not answer with TLS, although its URL has https"),
        AlertReceived(AlertDescription::CertificateRequired) => {
            format!("{peer} requires a client certificate")
        }
        PeerIncompatible(_) | AlertReceived(AlertDescription::ProtocolVersion) => {
            format!("{peer} supports no version or cipher of TLS that the server accepts")
        }
        AlertReceived(alert) => {
            format!("{peer} refused the TLS connection with alert {}", u8::from(*alert))
        }
        _ => format!("TLS with {peer} failed: {error}"),
    }
}

fn defect(error: &CertificateError) -> &'static str {
    use CertificateError as Error;
    match error {
        Error::UnknownIssuer => "is not trusted: add it or its CA to --webhook-ca",
        Error::BadSignature => "is not signed by the trusted CA that it names",
        Error::Expired | Error::ExpiredContext { .. } => "has expired",
        Error::NotValidYet | Error::NotValidYetContext { .. } => "is not valid yet",
        Error::NotValidForName | Error::NotValidForNameContext { .. } => {
            "does not have the host of the URL among its subject alternative names"
        }
        Error::InvalidPurpose | Error::InvalidPurposeContext { .. } => "is not meant for a server",
        _ => "is malformed, or has an unsupported version, algorithm or extension",
    }
}
