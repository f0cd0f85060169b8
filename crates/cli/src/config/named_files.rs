//! The files that settings name, and that a server reads when it starts.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use headwater_server::auth::Source;
use headwater_server::config::Config;

/// The files that this process cannot read, each with the key of its setting.
pub(crate) fn unreadable_files(
    config: &Config,
) -> impl Iterator<Item = (&'static str, &PathBuf, io::Error)> {
    let tls = config.tls.as_ref();
    let acme = tls.and_then(|tls| tls.acme.as_ref());
    // With ACME, the server writes its certificate itself.
    let given = tls.filter(|_| acme.is_none());
    let jwt = config.auth.as_ref().and_then(|rules| rules.jwt.as_ref());
    let jwt_keys = jwt.and_then(|jwt| match &jwt.keys {
        Source::File(path) => Some(path),
        Source::Url(_) => None,
    });
    let named = [
        ("tls-cert", given.map(|tls| &tls.certificate)),
        ("tls-key", given.map(|tls| &tls.key)),
        ("tls-client-ca", tls.and_then(|tls| tls.client_ca.as_ref())),
        ("tls-client-crl", tls.and_then(|tls| tls.client_crl.as_ref())),
        ("acme-ca", acme.and_then(|acme| acme.directory_ca.as_ref())),
        ("jwt-keys", jwt_keys),
        ("jwt-ca", jwt.and_then(|jwt| jwt.keys_ca.as_ref())),
        ("webhook-ca", config.webhooks.ca.as_ref()),
    ];
    named.into_iter().filter_map(|(key, path)| Some((key, path?, check_readable(path?).err()?)))
}

fn check_readable(path: &Path) -> io::Result<()> {
    let kind = fs::metadata(path)?.file_type();
    if kind.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    // Opening a named pipe would wait for its writer.
    if kind.is_file() { File::open(path).map(drop) } else { Ok(()) }
}
