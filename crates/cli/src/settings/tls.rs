//! Settings for TLS and ACME.

use std::path::{Path, PathBuf};

use headwater_server::acme::{Acme, Domain};
use headwater_server::beside;
use headwater_server::config::Tls;

/// TLS settings: certificate files that are renewed externally, or ACME certificates that the
/// server renews.
#[derive(Debug, clap::Args)]
pub(crate) struct TlsArgs {
    /// Certificate chain for HTTPS (PEM). Reloaded on change and on SIGHUP.
    #[arg(
        long, env = "HEADWATER_TLS_CERT", value_name = "FILE", requires = "tls_key",
        group = CERTIFICATE, help_heading = TLS
    )]
    tls_cert: Option<PathBuf>,

    /// Private key of the certificate (PEM).
    #[arg(
        long, env = "HEADWATER_TLS_KEY", value_name = "FILE", requires = "tls_cert",
        help_heading = TLS
    )]
    tls_key: Option<PathBuf>,

    /// CAs of client certificates (PEM). Clients without a valid certificate are refused.
    #[arg(
        long, env = "HEADWATER_TLS_CLIENT_CA", value_name = "FILE", requires = CERTIFICATE,
        help_heading = TLS
    )]
    tls_client_ca: Option<PathBuf>,

    /// Revocation lists for client certificates, one per CA (PEM). Reloaded on change and on
    /// SIGHUP.
    #[arg(
        long, env = "HEADWATER_TLS_CLIENT_CRL", value_name = "FILE", requires = "tls_client_ca",
        help_heading = TLS
    )]
    tls_client_crl: Option<PathBuf>,

    /// Domains to get and renew a certificate for (ACME), comma-separated. The CA must be able to
    /// reach them on port 443. Setting this accepts the CA's terms.
    #[arg(
        long, env = "HEADWATER_ACME_DOMAIN", value_name = "NAME", value_parser = Domain::parse,
        value_delimiter = ',', group = CERTIFICATE, help_heading = TLS
    )]
    acme_domain: Vec<Domain>,

    /// Email addresses for the account at the CA, comma-separated. Let's Encrypt does not use them
    /// to warn of an expiring certificate.
    #[arg(
        long, env = "HEADWATER_ACME_CONTACT", value_name = "MAIL", value_delimiter = ',',
        requires = "acme_domain", help_heading = TLS
    )]
    acme_contact: Vec<String>,

    /// ACME directory of the CA.
    #[arg(
        long, env = "HEADWATER_ACME_DIRECTORY", value_name = "URL", default_value = LETS_ENCRYPT,
        help_heading = TLS
    )]
    acme_directory: String,

    /// CAs of the ACME directory's certificate (PEM), for a private CA [default: the CAs that
    /// browsers trust].
    #[arg(
        long, env = "HEADWATER_ACME_CA", value_name = "FILE", requires = "acme_domain",
        help_heading = TLS
    )]
    acme_ca: Option<PathBuf>,

    /// Directory for the ACME account and certificate [default: a folder next to the data
    /// directory, named like it with the suffix `-acme`].
    #[arg(
        long, env = "HEADWATER_ACME_DIR", value_name = "DIR", requires = "acme_domain",
        help_heading = TLS
    )]
    acme_dir: Option<PathBuf>,
}

const TLS: &str = "TLS";

/// Group of the flags that provide a certificate. At most one may be set.
const CERTIFICATE: &str = "certificate";

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

impl TlsArgs {
    /// The TLS configuration; `None` for plain HTTP.
    pub(crate) fn files(self, data_dir: &Path) -> Option<Tls> {
        let (client_ca, client_crl) = (self.tls_client_ca, self.tls_client_crl);
        if let Some((certificate, key)) = self.tls_cert.zip(self.tls_key) {
            return Some(Tls { certificate, key, client_ca, client_crl, acme: None });
        }
        if self.acme_domain.is_empty() {
            return None;
        }
        let acme = Acme {
            domains: self.acme_domain,
            contacts: self.acme_contact.iter().map(|mail| mail.trim().to_owned()).collect(),
            directory: self.acme_directory,
            directory_ca: self.acme_ca,
        };
        let file = acme.file(&self.acme_dir.unwrap_or_else(|| beside(data_dir, "acme")));
        Some(Tls { certificate: file.clone(), key: file, client_ca, client_crl, acme: Some(acme) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Flags {
        #[command(flatten)]
        tls: TlsArgs,
    }

    fn files(flags: &str) -> Result<Option<Tls>, clap::Error> {
        let flags = Flags::try_parse_from(format!("x {flags}").split_whitespace())?;
        Ok(flags.tls.files(Path::new("/var/lib/headwater/")))
    }

    #[test]
    fn tls_flags_require_a_certificate_with_its_key_or_acme() {
        assert_eq!(files("").unwrap(), None);
        for bad in [
            "--tls-cert c",
            "--tls-key k",
            "--tls-client-ca a",
            "--acme-contact a@b.c",
            "--acme-domain a.test --tls-cert c --tls-key k",
            "--acme-domain *.a.test",
        ] {
            assert!(files(bad).is_err(), "{bad}");
        }
        let given = files("--tls-cert c --tls-key k --tls-client-ca a").unwrap().unwrap();
        assert_eq!(given.client_ca, Some("a".into()));
        assert_eq!((given.certificate, given.key, given.acme), ("c".into(), "k".into(), None));
    }

    #[test]
    fn acme_files_are_stored_beside_the_data_directory_or_in_acme_dir() {
        let flags = "--acme-domain A.test,b.test --acme-contact a@b.c --tls-client-ca a";
        let tls = files(flags).unwrap().unwrap();
        let folder = "/var/lib/headwater-acme/acme-v02.api.letsencrypt.org_directory";
        assert_eq!(tls.certificate, Path::new(folder).join("a.test.pem"));
        assert_eq!((&tls.key, tls.client_ca), (&tls.certificate, Some("a".into())));
        let acme = tls.acme.unwrap();
        let domains: Vec<String> = acme.domains.iter().map(Domain::to_string).collect();
        assert_eq!(
            (domains, acme.contacts),
            (vec!["a.test".into(), "b.test".into()], vec!["a@b.c".to_owned()])
        );
        assert_eq!((&*acme.directory, acme.directory_ca), (LETS_ENCRYPT, None));

        let flags = "--acme-domain a.test --acme-dir d --acme-ca r --acme-directory https://x/y";
        let tls = files(flags).unwrap().unwrap();
        assert_eq!(tls.certificate, Path::new("d/x_y/a.test.pem"));
        assert_eq!(tls.acme.unwrap().directory_ca, Some("r".into()));
    }
}
