//! `headwater create`: a new stream.

use http::{Method, StatusCode};

use crate::address::StreamAddress;
use crate::client::server_args::RecordArgs;
use crate::client::{Call, Client, Response};
use crate::failure::{Exit, Failure, Outcome};
use crate::input::{self, charset};
use crate::json;
use crate::output::screen::{Field, Screen, say};
use crate::rule;
use crate::units::{Ttl, has_passed};

/// Create a stream.
///
/// Repeating the command with the same settings has no effect and is no error.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/.
    stream: StreamAddress,

    /// Content type [default: application/octet-stream].
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,

    #[command(flatten)]
    life: Life,

    /// Create the stream closed: no appends are possible.
    #[arg(long)]
    closed: bool,

    /// Attributes: one JSON object.
    #[arg(long, value_name = "JSON")]
    attrs: Option<String>,

    /// Content of a new stream, as for `headwater append`. `-` reads stdin.
    #[arg(long, value_name = "DATA", allow_hyphen_values = true)]
    data: Option<String>,

    #[command(flatten)]
    common: RecordArgs,
}

/// Lifetime of a stream and its messages.
#[derive(Debug, clap::Args)]
pub(crate) struct Life {
    /// Remove the stream after this time without a read or write: 1h, or seconds.
    #[arg(long, value_name = "DURATION", conflicts_with = "expires_at")]
    ttl: Option<Ttl>,

    /// Remove the stream at this time, like 2030-01-31T12:00:00Z.
    #[arg(long, value_name = "TIME")]
    expires_at: Option<String>,

    /// Retention rule, like max-age=7d; see `headwater retention-rule` [default: the bucket's].
    #[arg(long, value_name = "RULE")]
    retention: Option<String>,
}

const EXAMPLES: &str = "\
Examples:
  headwater create demo/hello --content-type 'text/plain; charset=utf-8' --data 'hello '
  headwater create demo/events --content-type application/json --ttl 7d
  headwater create demo/log --retention 'max-age=7d, max-bytes=1GiB'
  gunzip < export.json.gz | headwater create demo/import --content-type application/json --data -";

impl Life {
    /// Fails if the stream would expire at once. `what` completes "cannot …".
    pub(crate) fn check(&self, what: &str) -> Outcome {
        let why = match (self.ttl, &self.expires_at) {
            (Some(Ttl(0)), _) => "with a TTL of 0, it would expire at once".to_owned(),
            (_, Some(time)) if has_passed(time) => {
                format!("{time} is in the past, so it would expire at once")
            }
            _ => return Ok(()),
        };
        Err(Failure::new(Exit::Usage, format!("cannot {what}"))
            .causes([why])
            .hint("without --ttl and --expires-at, a stream does not expire"))
    }

    pub(crate) fn headers<'a>(&self, call: Call<'a>) -> Call<'a> {
        call.header_if("stream-ttl", self.ttl.map(|ttl| ttl.0))
            .header_if("stream-expires-at", self.expires_at.as_deref())
            .header_if("stream-retention", self.retention.as_deref())
    }
}

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let what = format!("create {}", args.stream);
    let content_type = args.content_type.as_deref().unwrap_or_default();
    args.life.check(&what)?;
    input::check_argument(args.data.as_deref(), false, "--data=TEXT")?;
    charset::check_argument(args.data.as_deref(), content_type, &what)?;
    let data = match args.data.as_deref() {
        Some(data) => input::whole(Some(data))?,
        None => Vec::new(),
    };
    let data = input::body(&data, content_type, false, &what)?;
    let client = Client::new(&args.common.server)?;
    let call = client
        .stream_call(Method::PUT, &args.stream, None, what)
        .header_if("content-type", args.content_type.as_deref())
        .header_if("stream-closed", args.closed.then_some("true"))
        .header_if("stream-attrs", args.attrs.as_deref().map(json::for_header));
    let response = args.life.headers(call).send_bytes(&data)?;
    report(&response, &args.stream, &args.life, screen, args.common.json)?;
    if response.status() != StatusCode::CREATED && !data.is_empty() {
        say("the data was not stored; `headwater append` adds data to an existing stream");
    }
    Ok(())
}

/// Reports whether the stream is new, and its end.
pub(crate) fn report(
    response: &Response,
    stream: &StreamAddress,
    life: &Life,
    screen: Screen,
    json: bool,
) -> Outcome {
    let created = response.status() == StatusCode::CREATED;
    if created {
        say(format_args!("created {stream}"));
        rule::report(life.retention.as_deref());
    } else {
        say(format_args!("{stream} already exists with the same settings"));
    }
    let mut fields: Vec<Field> = vec![("content_type", response.text("content-type"))];
    // A terminal already shows the sentence above.
    if json || !screen.stdout_is_terminal() {
        fields.insert(0, ("created", created.into()));
    }
    fields.extend(response.receipt());
    screen.record(&fields, json)
}
