//! `headwater subscription update`, `pause`, `resume` and `retry`.

use clap::ArgGroup;
use headwater_contract::{SubscriptionSettings, SubscriptionUpdate, WebhookDestination};
use http::Method;
use serde_json::json;

use super::show;
use super::target::Target;
use crate::failure::Outcome;
use crate::output::screen::Screen;
use crate::units::DurationArg;

/// Change settings of a subscription, and keep its cursors.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("settings").required(true).multiple(true))]
pub(crate) struct Args {
    /// Send wakes to this URL. This ends the current wake.
    #[arg(long, value_name = "URL", group = "settings")]
    webhook: Option<String>,

    /// Time allowed for processing a wake, from 1s to 10m.
    #[arg(long, value_name = "DURATION", group = "settings")]
    lease: Option<DurationArg>,

    /// Description of the subscription.
    #[arg(long, value_name = "TEXT", group = "settings")]
    description: Option<String>,

    #[command(flatten)]
    patch: Patch,
}

/// The subscription to change, and how to print the result.
#[derive(Debug, clap::Args)]
pub(crate) struct Patch {
    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    target: Target,
}

const EXAMPLES: &str = "\
Example:
  headwater subscription update demo/index --webhook https://new.example.com/hook";

pub(super) fn run(args: &Args, screen: Screen) -> Outcome {
    let settings = SubscriptionSettings {
        webhook: args.webhook.clone().map(|url| WebhookDestination { url }),
        lease_ttl_ms: args.lease.map(DurationArg::millis),
        description: args.description.clone(),
        ..SubscriptionSettings::default()
    };
    args.patch.send(&SubscriptionUpdate { settings, ..Default::default() }, "update", screen)
}

impl Patch {
    pub(super) fn send(&self, update: &SubscriptionUpdate, verb: &str, screen: Screen) -> Outcome {
        let mut response = self.target.send(Method::PATCH, "", Some(json!(update)), verb)?;
        screen.record(&show::fields(&response.json()?), self.json)
    }
}
