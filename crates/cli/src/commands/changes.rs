//! `headwater changes`: the streams of a bucket that have changed (`protocol.md` §24).

use std::thread;
use std::time::Duration;

use headwater_client::internal::ResponseForm;
use headwater_contract::member;
use http::Method;
use serde_json::Value;

use crate::address::bucket_name;
use crate::client::selection::STREAMS;
use crate::client::server_args::TableArgs;
use crate::client::{Client, Response, json_body, retry};
use crate::failure::hint::shell;
use crate::failure::{Failure, Outcome};
use crate::interrupt;
use crate::output::screen::{Screen, json_line, print, printable, say};
use crate::output::table::Table;

/// List the streams of a bucket that have changed.
///
/// The columns are those of `ls`. A stream that is gone has the status Deleted. No change is
/// missed, but a stream can be listed again without a new change.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The bucket.
    #[arg(value_parser = bucket_name)]
    bucket: String,

    /// List the changes since this token from an earlier run, or `now` [default: list all streams].
    #[arg(long, value_name = "TOKEN")]
    after: Option<String>,

    /// List only names with this prefix.
    #[arg(long, value_name = "TEXT", conflicts_with = "stream")]
    prefix: Option<String>,

    /// List only this stream, named without the bucket. Can be repeated.
    #[arg(long, value_name = "NAME")]
    stream: Vec<String>,

    /// Wait for further changes until Ctrl-C. Reconnects if the server restarts.
    #[arg(long, short)]
    follow: bool,

    #[command(flatten)]
    common: TableArgs,
}

const EXAMPLES: &str = "\
With --json, the line {\"complete\":true} precedes a list of all streams, and the line
{\"next\":TOKEN} follows the changes that the token covers.

Examples:
  headwater changes demo --after now --follow
  headwater changes demo --prefix order- --after \"$TOKEN\" --json";

const NEXT: &str = member!(Changes.next);
const COMPLETE: &str = member!(Changes.complete);
const ENTRIES: &str = member!(Changes.streams);

/// Rows that are kept in memory and aligned together.
const ROWS_MAX: usize = 1000;
/// Wait between two polls, so that frequent appends share a row.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let table = Table::new(STREAMS, screen, args.common.json);
    let mut feed = Feed { args, client: Client::new(&args.common.server)?, table };
    let mut token = feed.poll(args.after.as_deref(), false)?;
    if !args.follow {
        say(next_command(args, &token));
        return Ok(());
    }
    let note = |token: &str| interrupt::set_exit_note(next_command(args, token) + " --follow");
    note(&token);
    interrupt::exit_on_sigint()?;
    interrupt::exit_on_closed_stdout();
    loop {
        token = retry::while_unavailable(None, || feed.poll(Some(&token), true))?;
        note(&token);
        thread::sleep(POLL_INTERVAL);
    }
}

/// The command that continues after `token`, which is valid for the same selection only.
fn next_command(args: &Args, token: &str) -> String {
    let mut words = vec![shell(&args.bucket)];
    words.extend(args.prefix.iter().map(|prefix| format!("--prefix={}", shell(prefix))));
    words.extend(args.stream.iter().map(|name| format!("--stream={}", shell(name))));
    printable(&format!("next: headwater changes {} --after {}", words.join(" "), shell(token)))
}

struct Feed<'a> {
    args: &'a Args,
    client: Client,
    table: Table,
}

impl Feed<'_> {
    /// Prints the changes since `after` as they arrive. Returns the next token.
    fn poll(&mut self, after: Option<&str>, waits: bool) -> Result<String, Failure> {
        let response = self.ask(after, waits)?;
        let why = "something else has answered in place of the server: it has sent no token";
        let mut next = Err(response.protocol_error(why));
        let (mut rows, mut is_complete) = (Vec::new(), false);
        json_body::members(response, ENTRIES, |name, value| {
            match (name, value) {
                (NEXT, Value::String(token)) => next = Ok(token),
                (COMPLETE, Value::Bool(true)) => {
                    is_complete = true;
                    self.announce_all_streams(after)?;
                }
                (ENTRIES, stream) => {
                    if rows.len() == ROWS_MAX {
                        self.table.print(&std::mem::take(&mut rows))?;
                    }
                    rows.push(stream);
                }
                _ => {}
            }
            Ok(())
        })?;
        self.table.print(&rows)?;
        let next = next?;
        let timed_out = waits && rows.is_empty() && !is_complete;
        if self.args.common.json && !timed_out {
            print(json_line(&[("next", next.as_str().into())]).as_bytes())?;
        }
        Ok(next)
    }

    fn ask(&self, after: Option<&str>, waits: bool) -> Result<Response, Failure> {
        let Args { bucket, prefix, stream, .. } = self.args;
        let what = format!("list the changes of {bucket}");
        let call = self.client.bucket_call(Method::GET, "/-/changes", bucket, what);
        let call = stream.iter().fold(call, |call, name| call.query("stream", name));
        // The body has no limit, so `poll` checks it while it arrives.
        call.expecting(ResponseForm::UNKNOWN)
            .query_if("prefix", prefix.as_deref())
            .query_if("after", after)
            .query_if("live", waits.then_some("long-poll"))
            .send()
    }

    fn announce_all_streams(&self, after: Option<&str>) -> Outcome {
        if self.args.common.json {
            return print(json_line(&[("complete", true.into())]).as_bytes());
        }
        if after.is_some() {
            say("listing all streams, since the server does not know the changes after the token");
        }
        Ok(())
    }
}
