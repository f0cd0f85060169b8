//! `headwater subscription claim`, `ack` and `release`: the steps of a worker.
//!
//! A wake is passed on as a file. So its token is in no command line, and an ack covers only the
//! messages that the wake has named.

use std::fs::File;
use std::io::{self, BufReader, Read};

use headwater_contract::{self as contract, AckResult, Cursor, LinkedStream, Release, member};
use http::Method;
use serde::Deserialize;
use serde_json::json;

use super::show::report_discarded;
use super::target::Target;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Screen, print, printable, say};

/// Claim one stream of a pool, or the pending streams of a pull-wake subscription.
///
/// Prints the wake as JSON, which `ack` and `release` read. It does not wait: it exits with 4 if no
/// stream is pending, or if other workers have the leases.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  headwater subscription claim demo/mail > wake.json")]
pub(crate) struct Claim {
    /// Name of the worker, which others see as the holder of the lease.
    #[arg(long, value_name = "NAME", default_value = "headwater")]
    worker: String,

    /// Print the wake on one line, even on a terminal.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    target: Target,
}

/// Acknowledge the messages of a wake, and end it.
///
/// Messages that were appended after the claim stay pending.
#[derive(Debug, clap::Args)]
#[command(after_help = ACK_EXAMPLES)]
pub(crate) struct Ack {
    /// Acknowledge only this stream, up to this offset. Can be repeated.
    #[arg(long, value_name = "NAME=OFFSET", value_parser = stream_and_offset)]
    offset: Vec<Cursor>,

    /// Extend the lease instead of ending the wake. Cursors then move only with --offset.
    #[arg(long)]
    extend: bool,

    /// Print one JSON object.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    saved: Saved,
}

/// A subscription and the file with its wake.
#[derive(Debug, clap::Args)]
pub(crate) struct Saved {
    #[command(flatten)]
    target: Target,

    /// File with the output of `claim`, or the body of a webhook. `-` reads stdin.
    #[arg(value_name = "WAKE", help_heading = None)]
    file: String,
}

const ACK_EXAMPLES: &str = "\
Examples:
  headwater subscription ack demo/mail wake.json
  headwater subscription ack demo/mail wake.json --offset order-7=00000000000000000042 --extend";

/// Maximum file of a wake, far above what the server sends.
const WAKE_BYTES_MAX: u64 = 4 << 20;

#[derive(Deserialize)]
struct Wake {
    #[serde(rename = "wake_id")]
    id: String,
    generation: u64,
    #[serde(alias = "callback_token")]
    token: String,
    /// Only webhooks have it.
    callback_url: Option<String>,
    streams: Vec<LinkedStream>,
    #[serde(default)]
    alarm_due: bool,
}

pub(super) fn claim(args: &Claim, screen: Screen) -> Outcome {
    let Claim { worker, target, .. } = args;
    // Only a pool has a limit, can wait, and responds with a list.
    let body = json!(contract::Claim { limit: Some(1), worker: worker.clone() });
    let client = Client::new(&target.server)?;
    let call = target.call(&client, Method::POST, "/claim", "claim").header("prefer", "wait=0");
    let response = call.send_json(Some(body))?.json()?;
    let wakes = response[member!(PoolWakes.wakes)].as_array();
    let wake = wakes.map_or(Some(&response), |wakes| wakes.first()).ok_or_else(|| {
        Failure::new(Exit::Conflict, format!("cannot claim {target}: no stream is ready"))
            .hint("`headwater subscription show` tells whether it is paused, and what is pending")
    })?;
    wake[member!(Lease.streams)].as_array().into_iter().flatten().for_each(report_discarded);
    if screen.stdout_is_terminal() && !args.json {
        return print(format!("{wake:#}\n").as_bytes());
    }
    print(format!("{wake}\n").as_bytes())
}

pub(super) fn ack(mut args: Ack, screen: Screen) -> Outcome {
    let (wake, target) = (args.saved.load()?, &args.saved.target);
    let mut offsets = args.offset;
    if offsets.is_empty() && !args.extend {
        let pending = wake.streams.into_iter().filter(|link| link.has_pending);
        offsets.extend(pending.map(|link| Cursor {
            stream: link.path,
            offset: link.tail_offset,
            incarnation: None,
        }));
    }
    let count = offsets.len();
    let body = json!(contract::Ack {
        wake_id: wake.id,
        generation: wake.generation,
        acks: Some(offsets),
        done: Some(!args.extend),
    });
    let resource = if wake.callback_url.is_some() { "/callback" } else { "/ack" };
    let mut response =
        target.send(Method::POST, resource, Some(body), "acknowledge the wake of")?;
    let AckResult { next_wake, skipped, .. } = response.parse()?;
    for stream in &skipped {
        say(format_args!("skipped {}: it was deleted, replaced or unlinked", printable(stream)));
    }
    if wake.alarm_due && !args.extend {
        say("the stream's alarm stays due; `headwater subscription skip` can clear it");
    }
    let fields = [
        ("acks", count.saturating_sub(skipped.len()).into()),
        ("next_wake", next_wake.into()),
        ("skipped", skipped.into()),
    ];
    screen.record(&fields, args.json)
}

pub(super) fn release(mut args: Saved) -> Outcome {
    let (wake, target) = (args.load()?, &args.target);
    let body = json!(Release { wake_id: wake.id, generation: wake.generation });
    target.send(Method::POST, "/release", Some(body), "release")?;
    say(format_args!("released {target}"));
    Ok(())
}

impl Saved {
    /// Reads the wake, and makes its token the credential of requests.
    fn load(&mut self) -> Result<Wake, Failure> {
        let wake = read(&self.file).map_err(|error| {
            Failure::because(Exit::Usage, format!("cannot read a wake from {}", self.file), &error)
                .hint("`headwater subscription claim` prints a wake")
        })?;
        self.target.server.auth = Some(format!("Bearer {}", wake.token));
        Ok(wake)
    }
}

fn read(file: &str) -> io::Result<Wake> {
    let input: Box<dyn Read> =
        if file == "-" { Box::new(io::stdin()) } else { Box::new(File::open(file)?) };
    Ok(serde_json::from_reader(BufReader::new(input.take(WAKE_BYTES_MAX)))?)
}

fn stream_and_offset(text: &str) -> Result<Cursor, &'static str> {
    let (stream, offset) = text.rsplit_once('=').ok_or("expected NAME=OFFSET")?;
    Ok(Cursor { stream: stream.to_owned(), offset: offset.to_owned(), incarnation: None })
}
