//! `headwater limits`: shows and changes the limits of a bucket.

use std::fmt::Display;
use std::str::FromStr;

use clap::ArgGroup;
use headwater_contract::members;
use http::Method;
use serde_json::{Value, json};

use crate::address::bucket_name;
use crate::client::server_args::ServerArgs;
use crate::client::{Client, Response};
use crate::failure::{Failure, Outcome};
use crate::output::screen::{Screen, say};
use crate::output::table::{Column, Kind, Table};
use crate::units::SizeArg;

/// Show and change the limits of a bucket.
///
/// Changes require a key with the scope `*:admin` if the server uses --auth.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    /// Show the limits of a bucket, and their defaults.
    #[command(after_help = SHOW_EXAMPLES)]
    Show(Show),
    /// Change some limits of a bucket. The value `default` resets one.
    #[command(after_help = SET_EXAMPLES)]
    Set(Set),
    /// Reset all limits of a bucket to their defaults.
    #[command(after_help = "Example:\n  headwater limits reset demo")]
    Reset(Bucket),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Bucket {
    /// The bucket.
    #[arg(value_name = "BUCKET", value_parser = bucket_name)]
    name: String,

    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    bucket: Bucket,
}

#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("values").required(true).multiple(true))]
pub(crate) struct Set {
    /// Maximum streams.
    #[arg(long, value_name = "COUNT", group = "values")]
    max_streams: Option<OrDefault<u64>>,

    /// Maximum retained bytes, like 10GiB.
    #[arg(long, value_name = "SIZE", group = "values")]
    max_bytes: Option<OrDefault<SizeArg>>,

    /// Requests per second, for all clients combined. `default` also resets the burst.
    #[arg(long, value_name = "COUNT", group = "values")]
    max_request_rate: Option<OrDefault<u64>>,

    /// Burst size. Default: one second's worth of requests.
    #[arg(long, value_name = "COUNT", group = "values")]
    max_request_burst: Option<OrDefault<u64>>,

    /// Maximum live readers, across all nodes.
    #[arg(long, value_name = "COUNT", group = "values")]
    max_live_readers: Option<OrDefault<u64>>,

    /// Maximum subscriptions.
    #[arg(long, value_name = "COUNT", group = "values")]
    max_subscriptions: Option<OrDefault<u64>>,

    #[command(flatten)]
    show: Show,
}

/// A value, or `None` for the word `default`.
#[derive(Debug, Clone, Copy)]
struct OrDefault<T>(Option<T>);

impl<T: FromStr<Err: Display>> FromStr for OrDefault<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let value = (text != "default").then(|| text.parse()).transpose();
        value.map(Self).map_err(|error| format!("{error}; expected a number or `default`"))
    }
}

const EXAMPLES: &str = "\
Examples:
  headwater limits set demo --max-streams 1000 --max-bytes 10GiB
  headwater limits show demo";

const SHOW_EXAMPLES: &str = "\
Columns: limit, value, default
Members of --json: bucket_id, defaults, and each limit, which is null if its default applies

Example:
  headwater limits show demo --json | jq .max_streams";

const SET_EXAMPLES: &str = "\
Examples:
  headwater limits set demo --max-request-rate 100 --max-live-readers 50
  headwater limits set demo --max-streams default";

/// The limits, in the order of the fields of [`Set`].
const NAMES: [&str; 6] = members!(LimitValues {
    max_streams,
    max_bytes,
    max_request_rate,
    max_request_burst,
    max_live_readers,
    max_subscriptions,
});

const COLUMNS: &[Column] = &[
    Column::new("limit", Kind::Text),
    Column::new("value", Kind::Number),
    Column::new("default", Kind::Number),
];

pub(crate) fn run(verb: &Verb, screen: Screen) -> Outcome {
    match verb {
        Verb::Show(show) => show.print(show.bucket.send(Method::GET, None, "show")?, screen),
        Verb::Set(set) => {
            let response = set.show.bucket.send(Method::PATCH, Some(set.changes()), "set")?;
            set.show.print(response, screen)
        }
        Verb::Reset(bucket) => {
            bucket.send(Method::DELETE, None, "reset")?;
            say(format_args!("reset the limits of {}", bucket.name));
            Ok(())
        }
    }
}

impl Bucket {
    fn send(&self, method: Method, body: Option<Value>, verb: &str) -> Result<Response, Failure> {
        let Self { name, server } = self;
        let what = format!("{verb} the limits of {name}");
        Client::new(server)?.bucket_call(method, "/-/limits", name, what).send_json(body)
    }
}

impl Set {
    fn changes(&self) -> Value {
        // A burst needs a rate.
        let reset_rate = self.max_request_rate.filter(|rate| rate.0.is_none());
        let values = [
            self.max_streams,
            self.max_bytes.map(|size| OrDefault(size.0.map(|size| size.0))),
            self.max_request_rate,
            self.max_request_burst.or(reset_rate),
            self.max_live_readers,
            self.max_subscriptions,
        ];
        NAMES.into_iter().zip(values).filter_map(|(name, value)| Some((name, value?.0))).collect()
    }
}

impl Show {
    fn print(&self, mut response: Response, screen: Screen) -> Outcome {
        let limits = response.json()?;
        let [bucket_id, defaults] = members!(Limits { bucket_id, defaults });
        if self.json {
            let names = [bucket_id].into_iter().chain(NAMES).chain([defaults]);
            let fields: Vec<_> = names.map(|name| (name, limits[name].clone())).collect();
            return screen.record(&fields, true);
        }
        let defaults = &limits[defaults];
        let row = |name| json!({ "limit": name, "value": limits[name], "default": defaults[name] });
        Table::new(COLUMNS, screen, false).print(&NAMES.map(row))
    }
}
