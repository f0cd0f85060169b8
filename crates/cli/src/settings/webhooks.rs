//! Settings for the webhooks of subscriptions.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::TypedValueParser;
use clap::error::ErrorKind;
use headwater_server::config::{Allowed, WebhookProxy, Webhooks};

use crate::units::DurationArg;

const WEBHOOKS: &str = "Webhooks";

/// How the server sends webhooks.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_field_names, reason = "each is named like its flag")]
pub(crate) struct WebhookArgs {
    /// Allow receivers on the server's own machine, even over http [default: true on loopback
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

    /// Timeout for a webhook request and its response.
    #[arg(
        long, env = "HEADWATER_WEBHOOK_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(Webhooks::default().timeout), help_heading = WEBHOOKS
    )]
    webhook_timeout: DurationArg,

    /// PEM file with additional certificates to trust: CAs, or receivers' self-signed certificates.
    #[arg(long, env = "HEADWATER_WEBHOOK_CA", value_name = "FILE", help_heading = WEBHOOKS)]
    webhook_ca: Option<PathBuf>,

    /// HTTP proxy for all webhooks, with user and password if it needs them. The usual proxy
    /// variables do not apply to webhooks.
    #[arg(
        long, env = "HEADWATER_WEBHOOK_PROXY", hide_env_values = true, value_name = "URL",
        value_parser = ProxyParser, help_heading = WEBHOOKS
    )]
    webhook_proxy: Option<WebhookProxy>,
}

/// Clap's own error would repeat the value, with its password.
#[derive(Clone)]
struct ProxyParser;

impl TypedValueParser for ProxyParser {
    type Value = WebhookProxy;

    fn parse_ref(
        &self,
        _: &clap::Command,
        _: Option<&clap::Arg>,
        value: &OsStr,
    ) -> Result<WebhookProxy, clap::Error> {
        WebhookProxy::parse(&value.to_string_lossy()).map_err(|rule| {
            let message = format!("invalid value for '--webhook-proxy <URL>': {rule}\n");
            clap::Error::raw(ErrorKind::ValueValidation, message)
        })
    }
}

impl WebhookArgs {
    pub(crate) fn into_settings(self) -> Webhooks {
        Webhooks {
            loopback: self.webhook_loopback,
            allowed: self.webhook_allow,
            timeout: self.webhook_timeout.0,
            ca: self.webhook_ca,
            proxy: self.webhook_proxy,
        }
    }
}
