//! Connects rustls to the cryptography of ring, for an application that has installed no provider.
//!
//! rustls has such a provider behind its feature `ring`. But a whole program shares its features,
//! and `ClientConfig::builder()` panics if two providers are turned on (`docs/decisions/0037`).

mod hashes;
mod key_exchange;
mod records;

use std::sync::Arc;

use ring::{aead, hmac};
use tokio_rustls::rustls::crypto::hash::HashAlgorithm;
use tokio_rustls::rustls::crypto::tls12::PrfUsingHmac;
use tokio_rustls::rustls::crypto::tls13::HkdfUsingHmac;
use tokio_rustls::rustls::crypto::{
    CipherSuiteCommon, CryptoProvider, GetRandomFailed, KeyExchangeAlgorithm, KeyProvider,
    SecureRandom, WebPkiSupportedAlgorithms,
};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::sign::SigningKey;
use tokio_rustls::rustls::{
    CipherSuite, Error, SignatureScheme as Scheme, SupportedCipherSuite, Tls12CipherSuite,
    Tls13CipherSuite,
};
use webpki::ring as verify;

use self::hashes::Sha2;
use self::records::Cipher;

/// The most records under one key of AES-GCM (RFC 8446, section 5.5).
const MAX_RECORDS: u64 = 1 << 24;

static SHA256: Sha2 = Sha2(&hmac::HMAC_SHA256, HashAlgorithm::SHA256);
static SHA384: Sha2 = Sha2(&hmac::HMAC_SHA384, HashAlgorithm::SHA384);
static AES_128: Cipher = Cipher(&aead::AES_128_GCM);
static AES_256: Cipher = Cipher(&aead::AES_256_GCM);
static CHACHA20: Cipher = Cipher(&aead::CHACHA20_POLY1305);

const ECDSA: &[Scheme] =
    &[Scheme::ECDSA_NISTP384_SHA384, Scheme::ECDSA_NISTP256_SHA256, Scheme::ED25519];
const RSA: &[Scheme] = &[
    Scheme::RSA_PSS_SHA512,
    Scheme::RSA_PSS_SHA384,
    Scheme::RSA_PSS_SHA256,
    Scheme::RSA_PKCS1_SHA512,
    Scheme::RSA_PKCS1_SHA384,
    Scheme::RSA_PKCS1_SHA256,
];

macro_rules! suite {
    ($name:ident, $cipher:ident, $hash:ident) => {
        SupportedCipherSuite::Tls13(&Tls13CipherSuite {
            common: suite!(@common $name, $hash),
            hkdf_provider: &HkdfUsingHmac(&$hash),
            aead_alg: &$cipher,
            quic: None,
        })
    };
    ($name:ident, $cipher:ident, $hash:ident, $signatures:ident) => {
        SupportedCipherSuite::Tls12(&Tls12CipherSuite {
            common: suite!(@common $name, $hash),
            prf_provider: &PrfUsingHmac(&$hash),
            kx: KeyExchangeAlgorithm::ECDHE,
            sign: $signatures,
            aead_alg: &$cipher,
        })
    };
    (@common $name:ident, $hash:ident) => {
        CipherSuiteCommon {
            suite: CipherSuite::$name,
            hash_provider: &$hash,
            confidentiality_limit: MAX_RECORDS,
        }
    };
}

static SUITES: &[SupportedCipherSuite] = &[
    suite!(TLS13_AES_256_GCM_SHA384, AES_256, SHA384),
    suite!(TLS13_AES_128_GCM_SHA256, AES_128, SHA256),
    suite!(TLS13_CHACHA20_POLY1305_SHA256, CHACHA20, SHA256),
    suite!(TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, AES_256, SHA384, ECDSA),
    suite!(TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, AES_128, SHA256, ECDSA),
    suite!(TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, AES_256, SHA384, RSA),
    suite!(TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, AES_128, SHA256, RSA),
];

/// In TLS 1.2, a scheme of ECDSA does not fix the curve. TLS 1.3 uses only its first algorithm.
static SIGNATURES: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: webpki::ALL_VERIFICATION_ALGS,
    mapping: &[
        (Scheme::ECDSA_NISTP384_SHA384, &[verify::ECDSA_P384_SHA384, verify::ECDSA_P256_SHA384]),
        (Scheme::ECDSA_NISTP256_SHA256, &[verify::ECDSA_P256_SHA256, verify::ECDSA_P384_SHA256]),
        (Scheme::ED25519, &[verify::ED25519]),
        (Scheme::RSA_PSS_SHA512, &[verify::RSA_PSS_2048_8192_SHA512_LEGACY_KEY]),
        (Scheme::RSA_PSS_SHA384, &[verify::RSA_PSS_2048_8192_SHA384_LEGACY_KEY]),
        (Scheme::RSA_PSS_SHA256, &[verify::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
        (Scheme::RSA_PKCS1_SHA512, &[verify::RSA_PKCS1_2048_8192_SHA512]),
        (Scheme::RSA_PKCS1_SHA384, &[verify::RSA_PKCS1_2048_8192_SHA384]),
        (Scheme::RSA_PKCS1_SHA256, &[verify::RSA_PKCS1_2048_8192_SHA256]),
    ],
};

pub(super) fn built_in() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: SUITES.to_vec(),
        kx_groups: key_exchange::GROUPS.to_vec(),
        signature_verification_algorithms: SIGNATURES,
        secure_random: &SystemRandom,
        key_provider: &NoKeys,
    }
}

#[derive(Debug)]
struct SystemRandom;

impl SecureRandom for SystemRandom {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        getrandom::fill(bytes).map_err(|_cause| GetRandomFailed)
    }
}

/// The default HTTP client presents no certificate.
#[derive(Debug)]
struct NoKeys;

impl KeyProvider for NoKeys {
    fn load_private_key(&self, _: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        Err(Error::General("this provider cannot sign".to_owned()))
    }
}
