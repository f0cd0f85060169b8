//! Settings for browsers: CORS and allowed hosts.

use headwater_server::cors::{Cors, Rule};
use headwater_server::hosts::{Host, Hosts};

/// CORS rules.
#[derive(Debug, clap::Args)]
pub(crate) struct CorsArgs {
    /// Allowed CORS origins per bucket, as rules separated by spaces. `/` means streams in no
    /// bucket, `*` buckets without a rule. Without rules, origins on all allowed hosts are allowed.
    /// If a rule applies, its origins may send credentials, and other origins may not write.
    #[arg(
        long = "cors", env = "HEADWATER_CORS", value_name = "BUCKET=ORIGIN,…",
        value_parser = Rule::parse, value_delimiter = ' ', help_heading = BROWSERS
    )]
    cors: Vec<Rule>,
}

/// Hosts that the server answers for.
#[derive(Debug, clap::Args)]
pub(crate) struct HostArgs {
    /// Allowed hosts, comma-separated (else 403). `localhost` includes all loopback names. Web
    /// pages on other hosts need a --cors rule [default: on loopback without --auth, `localhost`
    /// and the host of --public-url; otherwise all].
    #[arg(
        long, env = "HEADWATER_ALLOWED_HOSTS", value_name = "HOST,…", value_delimiter = ',',
        value_parser = Host::parse, help_heading = BROWSERS
    )]
    allowed_hosts: Vec<Host>,
}

const BROWSERS: &str = "Browsers";

impl CorsArgs {
    pub(crate) fn rules(self) -> Cors {
        Cors::new(self.cors)
    }
}

impl HostArgs {
    /// The hosts; `None` allows any host.
    pub(crate) fn hosts(self) -> Option<Hosts> {
        (!self.allowed_hosts.is_empty()).then(|| Hosts::new(self.allowed_hosts))
    }
}
