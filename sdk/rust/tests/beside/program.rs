//! A program with its own provider for rustls. `test-dependencies` builds it.

use std::env;

use headwater_client::{BoxError, Headwater};
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;

/// `trusted`, or the fault of a request.
fn connect(url: &str) -> String {
    match Headwater::new(url, None).stream("demo/a").and_then(|stream| stream.create()) {
        Ok(()) => "trusted".to_owned(),
        Err(error) => format!("{:?}", error.fault().expect("a fault")),
    }
}

fn main() -> Result<(), BoxError> {
    let arguments: Vec<String> = env::args().collect();
    let [_, url, provider] = &arguments[..] else { return Err("usage: URL PROVIDER".into()) };
    if provider == "installed" {
        aws_lc_rs::default_provider().install_default().map_err(|_other| "installed before")?;
    }
    // With a user in the URL, the package uses ureq instead of hyper.
    let through_ureq = connect(&url.replace("//", "//user@"));
    println!("{} {through_ureq}", connect(url));
    // This panics if the package has turned on a second provider, and none is installed.
    #[allow(deprecated)]
    drop(ClientConfig::builder());
    Ok(())
}
