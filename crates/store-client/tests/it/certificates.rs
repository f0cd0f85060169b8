//! The certificates that a store may present.

use std::fs;
use std::sync::Arc;

use headwater_store_client::ErrorKind::Refused;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};

use crate::LONG;
use crate::mock::{Mock, file, response, tls_config};

/// As `openssl req -x509` makes them.
fn authority(host: &str) -> CertificateParams {
    let mut params = CertificateParams::new([host.to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

fn serve(certificate: &rcgen::Certificate, key: KeyPair) -> Arc<Mock> {
    let tls = tls_config(certificate, key);
    Mock::start(Some(tls), Box::new(|_, out| write!(out, "{}", response(200, ""))))
}

fn self_signed(params: &CertificateParams) -> (Arc<Mock>, String) {
    let key = KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    (serve(&certificate, key), certificate.pem())
}

/// A store with TLS, and its certificate.
pub(crate) fn tls_store() -> (Arc<Mock>, String) {
    self_signed(&authority("127.0.0.1"))
}

#[test]
fn a_listed_self_signed_certificate_is_trusted() {
    let (mock, pem) = tls_store();
    let directory = format!("{}/objects-certificates", env!("CARGO_TARGET_TMPDIR"));
    fs::create_dir_all(&directory).unwrap();
    file("certificates/README", "no certificate");
    let bundle = file("certificates/store.pem", &pem);
    let config = file("ca-config", &format!("[default]\nca_bundle = {bundle}"));
    for (scheme, name, value) in [
        ("s3", "AWS_CA_BUNDLE", &bundle),
        ("s3", "AWS_CONFIG_FILE", &config),
        ("az", "AZURE_STORAGE_CA_BUNDLE", &bundle),
        ("gs", "SSL_CERT_FILE", &bundle),
        ("s3", "SSL_CERT_DIR", &format!("{directory}/missing:{directory}")),
    ] {
        let store = mock.connect(scheme, &[(name, value)]).unwrap();
        assert_eq!(store.delete("k", LONG), Ok(()), "{name}");
    }
}

#[test]
fn a_certificate_from_a_listed_authority_is_trusted() {
    let (params, authority_key) = (authority("authority.invalid"), KeyPair::generate().unwrap());
    let bundle = file("authority", &params.self_signed(&authority_key).unwrap().pem());
    let (key, issuer) = (KeyPair::generate().unwrap(), Issuer::new(params, authority_key));
    let leaf = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    let mock = serve(&leaf.signed_by(&key, &issuer).unwrap(), key);
    let store = mock.connect("s3", &[("SSL_CERT_FILE", &bundle)]).unwrap();
    assert_eq!(store.delete("k", LONG), Ok(()));
}

#[test]
fn a_self_signed_certificate_needs_its_listing_name_and_validity() {
    let (mut expired, mut early) = (authority("127.0.0.1"), authority("127.0.0.1"));
    expired.not_after = date_time_ymd(2001, 1, 1);
    early.not_before = date_time_ymd(3000, 1, 1);
    for ((mock, pem), part) in [
        ((tls_store().0, tls_store().1), "UnknownIssuer"),
        (self_signed(&authority("other.invalid")), "not valid for name"),
        (self_signed(&expired), "expired"),
        (self_signed(&early), "not valid yet"),
    ] {
        let store = mock.connect("s3", &[("AWS_CA_BUNDLE", &file("invalid", &pem))]).unwrap();
        let error = store.delete("k", LONG).unwrap_err();
        assert!(error.kind == Refused && error.message.contains(part), "{error}");
        assert_eq!(mock.requests(), 0);
    }
}
