//! A self-signed certificate for this machine, for development and tests.

use std::io;
use std::net::IpAddr;
use std::path::Path;

use rcgen::{CertificateParams, DnType, KeyPair};
use ring::digest::{SHA256, digest};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;

use super::Tls;
use super::file_store::{make_folder, write};

/// A self-signed certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SelfSigned {
    /// Its files.
    pub tls: Tls,
    /// The SHA-256 fingerprint as browsers show it: `AB:CD:…`.
    pub fingerprint: String,
}

/// The certificate in `directory`, created if it is missing. A new one is valid for `localhost`,
/// `127.0.0.1` and `::1`, and for `address` if that is neither unspecified nor a loopback address.
pub fn obtain(directory: &Path, address: IpAddr) -> io::Result<SelfSigned> {
    let (certificate, key) = (directory.join("cert.pem"), directory.join("key.pem"));
    if !(certificate.exists() && key.exists()) {
        make_folder(directory)?;
        let pair = KeyPair::generate().map_err(io::Error::other)?;
        let mut params = CertificateParams::new(names(address)).map_err(io::Error::other)?;
        params.distinguished_name.push(DnType::CommonName, "headwater dev");
        let made = params.self_signed(&pair).map_err(io::Error::other)?;
        write(&key, &pair.serialize_pem())?;
        write(&certificate, &made.pem())?;
    }
    let der = CertificateDer::from_pem_file(&certificate)
        .map_err(|error| io::Error::other(format!("{}: {error}", certificate.display())))?;
    let fingerprint: Vec<String> =
        digest(&SHA256, &der).as_ref().iter().map(|byte| format!("{byte:02X}")).collect();
    let fingerprint = fingerprint.join(":");
    Ok(SelfSigned {
        tls: Tls { certificate, key, client_ca: None, client_crl: None, acme: None },
        fingerprint,
    })
}

fn names(address: IpAddr) -> Vec<String> {
    let mut names: Vec<String> = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).into();
    if !address.is_unspecified() && !address.is_loopback() {
        names.push(address.to_string());
    }
    names
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::super::file_store::FILE_MODE;
    use super::*;

    #[test]
    fn the_certificate_is_reused_and_its_files_are_owner_only() {
        let folder = tempfile::tempdir().unwrap();
        let home = folder.path().join("home");
        let first = obtain(&home, "127.0.0.1".parse().unwrap()).unwrap();
        assert_eq!(first.fingerprint.len(), 32 * 3 - 1);
        for file in [&first.tls.certificate, &first.tls.key] {
            assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, FILE_MODE);
        }
        assert_eq!(obtain(&home, "127.0.0.1".parse().unwrap()).unwrap(), first);
    }
}
