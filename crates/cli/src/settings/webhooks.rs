//! Settings for the webhooks of subscriptions.

use std::path::PathBuf;

use headwater_server::config::{Allowed, Webhooks};

use crate::units::DurationArg;

const WEBHOOKS: &str = "Webhooks";

/// How the server sends webhooks.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_field_names, reason = "each is named like its flag")]
pub(crate) struct WebhookArgs {
    /// Allow receivers on the server's own machine, also with http [default: true on loopback
    /// without --auth, --public-url and --trusted-proxies].
    #[arg(
        long, env = "HEADWATER_WEBHOOK_LOOPBACK", value_name = "true|false", num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide_possible_values = true,
        help_heading = WEBHOOKS
    )]
    webhook_loopback: Option<bool>,

    /// Receivers that may be private and use http: networks, host names or *.DOMAIN,
    /// comma-separated. Link-local and metadata addresses stay refused.
    #[arg(
        long, env = "HEADWATER_WEBHOOK_ALLOW", value_name = "CIDR|HOST,…", value_delimiter = ',',
        value_parser = Allowed::parse, help_heading = WEBHOOKS
    )]
    webhook_allow: Vec<Allowed>,

    /// Time for a webhook request and its response.
    #[arg(
        long, env = "HEADWATER_WEBHOOK_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(Webhooks::default().timeout), help_heading = WEBHOOKS
    )]
    webhook_timeout: DurationArg,

    /// PEM file with further CA certificates that verify receivers.
    #[arg(long, env = "HEADWATER_WEBHOOK_CA", value_name = "FILE", help_heading = WEBHOOKS)]
    webhook_ca: Option<PathBuf>,
}

impl WebhookArgs {
    pub(crate) fn into_settings(self) -> Webhooks {
        Webhooks {
            loopback: self.webhook_loopback,
            allowed: self.webhook_allow,
            timeout: self.webhook_timeout.0,
            ca: self.webhook_ca,
        }
    }
}
