//! `headwater subscription ls` and `show`.

use serde_json::Value;
use ureq::http::Method;

use super::target::{Target, collection};
use crate::client::Client;
use crate::failure::Outcome;
use crate::listing::Listing;
use crate::screen::{Field, Screen};
use crate::selection::Namespace;
use crate::server_args::ServerArgs;
use crate::table::{Column, Kind};

/// List the subscriptions of a bucket.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  headwater subscription ls demo")]
pub(super) struct List {
    /// A bucket, or /v1/stream.
    #[arg(value_name = "BUCKET")]
    namespace: Namespace,

    /// List only ids with this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    server: ServerArgs,
}

/// Show the settings and the state of a subscription.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  headwater subscription show demo/mail --streams")]
pub(super) struct Show {
    /// List its streams and their cursors instead.
    #[arg(long)]
    streams: bool,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    target: Target,
}

const SUBSCRIPTIONS: &[Column] = &[
    Column::new("subscription_id", Kind::Text),
    Column::new("type", Kind::Text),
    Column::new("status", Kind::Text),
    Column::new("pending_streams", Kind::Number),
    Column::new("pattern", Kind::Text).optional(1),
    Column::new("holder", Kind::Text).optional(2),
    Column::new("last_error", Kind::Text).optional(3),
];

const LINKS: &[Column] = &[
    Column::new("path", Kind::Text),
    Column::new("link_type", Kind::Text).optional(2),
    Column::new("acked_offset", Kind::Number),
    Column::new("tail_offset", Kind::Number),
    Column::new("has_pending", Kind::Text).optional(1),
];

pub(super) fn list(args: &List, screen: Screen) -> Outcome {
    let listing = Listing {
        path: collection(&args.namespace),
        entries: "subscriptions",
        columns: SUBSCRIPTIONS,
        prefix: args.prefix.as_deref(),
        subject: args.namespace.subject(),
        what: format!("list the subscriptions of {}", args.namespace),
    };
    listing.print(&Client::new(&args.server)?, screen, args.json)
}

pub(super) fn show(Show { streams, json, target }: &Show, screen: Screen) -> Outcome {
    if !streams {
        let subscription = target.send(Method::GET, "?limit=1", None, "show")?.into_json()?;
        return screen.record(&fields(&subscription), *json);
    }
    let listing = Listing {
        path: target.path(),
        entries: "streams",
        columns: LINKS,
        prefix: None,
        subject: target.subject(),
        what: format!("list the streams of {target}"),
    };
    listing.print(&Client::new(&target.server)?, screen, *json)
}

pub(super) fn fields(subscription: &Value) -> [Field; 15] {
    let field = |name| (name, subscription[name].clone());
    [
        field("subscription_id"),
        field("type"),
        field("pattern"),
        ("webhook_url", subscription["webhook"]["url"].clone()),
        ("jwks_url", subscription["webhook"]["signing"]["jwks_url"].clone()),
        field("wake_stream"),
        field("lease_ttl_ms"),
        field("description"),
        field("created_at"),
        field("status"),
        field("pending_streams"),
        field("generation"),
        field("holder"),
        field("next_attempt_at"),
        field("last_error"),
    ]
}
