//! `headwater audit`: prints the audit log.

use std::thread;
use std::time::Duration;

use headwater_contract::{AuditCredential, AuditRecord, Page, member};
use headwater_offline_commands::WallTime;
use headwater_server::escape_controls;
use http::Method;
use serde_json::{Value, json};

use crate::address::{StreamAddress, bucket_name};
use crate::client::server_args::TableArgs;
use crate::client::{Client, retry, typed};
use crate::failure::{Failure, Outcome};
use crate::interrupt;
use crate::output::screen::{Screen, print, printable};
use crate::output::table::{Column, Kind, Table};
use crate::source::point_in_time::time;

/// Print the audit log: who has changed or deleted what, and who was refused.
///
/// The oldest record comes first. Requires a key with the scope `*:admin` if the server uses
/// --auth.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// Print only records about this bucket and its streams, subscriptions and keys.
    #[arg(long, value_name = "BUCKET", value_parser = bucket_name, conflicts_with = "stream")]
    bucket: Option<String>,

    /// Print only records about this stream, even if it has been deleted.
    #[arg(long, value_name = "STREAM")]
    stream: Option<StreamAddress>,

    /// Start at a time, such as 2026-03-01T14:30:00Z, or a duration ago, such as 15m.
    #[arg(long, value_name = "TIME", value_parser = time)]
    since: Option<WallTime>,

    /// Wait for further records until Ctrl-C. Reconnects if the server restarts.
    #[arg(long, short)]
    follow: bool,

    #[command(flatten)]
    common: TableArgs,
}

const EXAMPLES: &str = "\
Columns: time, action, outcome, target, credential, address, request_id, details

Records contain a digest instead of a stream's name. It is shown as BUCKET/#DIGEST.

Examples:
  headwater audit --since 1h
  headwater audit --bucket demo --json
  headwater audit --stream demo/hello
  headwater audit --since 0s --follow";

/// Wait between two requests at the end of the audit log.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const COLUMNS: &[Column] = &[
    Column::new("time", Kind::Text),
    Column::new("action", Kind::Text),
    Column::new("outcome", Kind::Text),
    Column::new("target", Kind::Text),
    Column::new("credential", Kind::Text),
    Column::new("address", Kind::Text).optional(0),
    Column::new("request_id", Kind::Text).optional(2),
    Column::new("details", Kind::Text).optional(1),
];

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let client = Client::new(&args.common.server)?;
    let mut table = Table::new(COLUMNS, screen, false);
    let mut page = retry::repeatable(|| read_page(&client, args, None))?;
    if args.follow {
        interrupt::exit_on_closed_stdout();
    }
    loop {
        let records = page[member!(AuditLog.records)].as_array().map_or(&[][..], Vec::as_slice);
        if args.common.json {
            let lines = records.iter().map(|record| escape_controls(&record.to_string()) + "\n");
            print(lines.collect::<String>().as_bytes())?;
        } else {
            let rows = records.iter().map(|record| typed::parse(record).map(row));
            table.print(&rows.collect::<Result<Vec<_>, _>>()?)?;
        }
        let Page { has_more, next_cursor } = typed::parse(&page)?;
        let next = || read_page(&client, args, next_cursor.as_deref());
        page = match (has_more, args.follow) {
            (false, false) => return Ok(()),
            (true, false) => retry::repeatable(next)?,
            (has_more, true) => {
                thread::sleep(if has_more { Duration::ZERO } else { POLL_INTERVAL });
                retry::while_unavailable(None, next)?
            }
        };
    }
}

fn read_page(client: &Client, args: &Args, after: Option<&str>) -> Result<Value, Failure> {
    let bucket = args.stream.as_ref().map_or(args.bucket.as_deref(), |it| client.bucket(it));
    client
        .call(Method::GET, "/-/audit-log", "read the audit log")
        .query_if("bucket", bucket)
        .query_if("stream", args.stream.as_ref().map(|it| client.relative_name(it)))
        .query_if("since", args.since.map(|since| since.0))
        .query_if("after", after)
        .send()?
        .json()
}

/// The cells of a record in the table.
fn row(record: AuditRecord) -> Value {
    let joined = |words: &[Option<String>]| {
        let words = words.iter().flatten().filter(|word| !word.is_empty());
        Some(words.map(|word| printable(word)).collect::<Vec<_>>().join(" "))
            .filter(|it| !it.is_empty())
    };
    let place = match (record.bucket_id, record.stream_digest) {
        (bucket, Some(digest)) => {
            Some(format!("{}/#{digest:.8}", bucket.as_deref().unwrap_or("/v1/stream")))
        }
        (bucket, None) => bucket,
    };
    let changed_key =
        record.details.as_ref().and_then(|it| Some(it.get("key_id")?.as_str()?.into()));
    let AuditCredential { r#type, key_id, label, subject } = record.credential;
    json!({
        "time": record.time,
        "action": record.action,
        "outcome": joined(&[Some(record.outcome), record.code]),
        "target": joined(&[place, record.subscription_id, changed_key]),
        "credential": joined(&[Some(r#type), key_id, label, subject]),
        "address": record.address,
        "request_id": record.request_id,
        "details": record.details.map(|it| escape_controls(&Value::Object(it).to_string())),
    })
}
