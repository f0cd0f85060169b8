//! The package's provider for rustls, against the one that rustls has for ring.

use std::sync::Arc;

use headwater_client::BoxError;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::{ALL_VERSIONS, ClientConfig, RootCertStore, ServerConfig, crypto};
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};

#[path = "../../src/transport"]
mod transport {
    mod provider;

    pub(super) fn built_in() -> super::CryptoProvider {
        provider::built_in()
    }
}

type Ends = (client::TlsStream<DuplexStream>, server::TlsStream<DuplexStream>);

async fn connect(
    ours: CryptoProvider,
    signature: &'static rcgen::SignatureAlgorithm,
    is_trusted: bool,
) -> Result<Ends, BoxError> {
    let key = rcgen::KeyPair::generate_for(signature)?;
    let names = rcgen::CertificateParams::new(["localhost".to_owned()])?;
    let certificate = names.self_signed(&key)?.der().clone();
    let of_other_key = names.self_signed(&rcgen::KeyPair::generate_for(signature)?)?;
    let mut roots = RootCertStore::empty();
    roots.add(if is_trusted { &certificate } else { of_other_key.der() }.clone())?;
    #[expect(deprecated, reason = "it is the reference")]
    let server = ServerConfig::builder_with_provider(crypto::ring::default_provider().into());
    let server = server.with_protocol_versions(ALL_VERSIONS)?.with_no_client_auth();
    let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
    let server = TlsAcceptor::from(Arc::new(server.with_single_cert(vec![certificate], key)?));

    let version = ours.cipher_suites[0].version();
    let client =
        ClientConfig::builder_with_provider(ours.into()).with_protocol_versions(&[version]);
    let client = client?.with_root_certificates(roots).with_no_client_auth();
    let client = TlsConnector::from(Arc::new(client));
    let (near, far) = duplex(1 << 20);
    let name = "localhost".try_into()?;
    Ok(tokio::try_join!(client.connect(name, near), server.accept(far))?)
}

#[tokio::test]
async fn each_suite_and_curve_carries_data_both_ways_and_refuses_a_forged_record() {
    let all = transport::built_in();
    // ring cannot generate keys for RSA. Those suites differ only in the signature.
    let suites = all.cipher_suites.iter().filter(|it| !format!("{it:?}").contains("RSA"));
    let signatures =
        [&rcgen::PKCS_ECDSA_P256_SHA256, &rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519];
    let data: Vec<u8> = (0..=250).cycle().take(40_000).collect();
    for suite in suites {
        for (group, signature) in all.kx_groups.iter().zip(signatures) {
            let (cipher_suites, kx_groups) = (vec![*suite], vec![*group]);
            let ours = CryptoProvider { cipher_suites, kx_groups, ..all.clone() };
            let (mut client, mut server) = connect(ours, signature, true).await.unwrap();
            let (mut there, mut back) = (vec![0; data.len()], vec![0; data.len()]);
            client.write_all(&data).await.unwrap();
            server.read_exact(&mut there).await.unwrap();
            server.write_all(&there).await.unwrap();
            client.read_exact(&mut back).await.unwrap();
            assert!(back == data, "{suite:?} {group:?}");

            let forged = [&[23, 3, 3, 0, 40][..], &[0; 40]].concat();
            server.get_mut().0.write_all(&forged).await.unwrap();
            let error = client.read(&mut back).await.unwrap_err();
            assert!(error.to_string().contains("cannot decrypt"), "{suite:?}: {error}");
        }
    }
}

#[tokio::test]
async fn a_certificate_with_a_trusted_name_and_another_key_is_refused() {
    let error = connect(transport::built_in(), &rcgen::PKCS_ECDSA_P256_SHA256, false).await;
    assert!(error.unwrap_err().to_string().contains("BadSignature"));
}
