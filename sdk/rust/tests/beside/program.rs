//! A program that also uses rustls itself. `test-dependencies` builds it.

use std::env;

use headwater_client::{BoxError, Headwater};
use rustls::ClientConfig;
use rustls::crypto::CryptoProvider;

/// `trusted`, `no-provider`, or the fault of a request.
fn connect(client: &Headwater) -> String {
    match client.stream("demo/a").and_then(|stream| stream.create()) {
        Ok(()) => "trusted".to_owned(),
        Err(error) if error.to_string().contains("`aws-lc-rs` or `ring`") => {
            "no-provider".to_owned()
        }
        Err(error) => format!("{:?}", error.fault().expect("a fault")),
    }
}

/// Each handshake of this provider fails, which shows that it is used.
#[cfg(feature = "aws-lc")]
fn without_signatures(mut provider: CryptoProvider) -> CryptoProvider {
    provider.signature_verification_algorithms.all = &[];
    provider
}

fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = env::args().collect();
    let [_, url, installed] = &arguments[..] else { return Err("usage: URL PROVIDER".into()) };
    let provider = match installed.as_str() {
        #[cfg(feature = "aws-lc")]
        "aws-lc" => Some(rustls::crypto::aws_lc_rs::default_provider()),
        #[cfg(feature = "aws-lc")]
        "broken" => Some(without_signatures(rustls::crypto::aws_lc_rs::default_provider())),
        #[cfg(feature = "ring")]
        #[allow(deprecated)]
        "ring" => Some(rustls::crypto::ring::default_provider()),
        _ => None,
    };
    provider.map(CryptoProvider::install_default).transpose().map_err(|_other| "too late")?;

    // This fails if a dependency has selected an `idna_adapter` without Unicode.
    url::Url::parse("https://münchen.example/")?;

    let plain = connect(&Headwater::new(url, None));
    let with_user = connect(&Headwater::new(&url.replace("//", "//user@"), None));
    let state = if CryptoProvider::get_default().is_some() { "installed" } else { "free" };
    if installed == "selected" {
        // This panics if rustls has two providers, and none is installed.
        #[allow(deprecated)]
        drop(ClientConfig::builder());
    }
    println!("{plain} {with_user} {state}");
    Ok(())
}
