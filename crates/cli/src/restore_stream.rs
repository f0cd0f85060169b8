//! `headwater restore-stream`: copies streams from a backup to a running server.

use std::path::PathBuf;

use headwater_server::offline::{Archive, ArchivedStream, Error};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::address::StreamAddress;
use crate::client::{Client, Payload};
use crate::failure::{Exit, Failure, Outcome};
use crate::screen::{Field, Screen, say};
use crate::server_args::ServerArgs;
use crate::source::StoreArgs;
use crate::stream_writer::{Settings, StreamWriter};
use crate::verify::failed;
use crate::{delete, interrupt, snapshot};

/// Restore a stream, or all streams of a bucket, from a backup to a running server.
///
/// Streams are created with their messages, snapshots, attributes, TTL and retention rule. Offsets,
/// ages of messages and producers' sequence numbers start at 0 again. For a bucket, existing
/// streams are skipped, and damaged ones are listed and skipped. So a repeated run continues. The
/// backup is not changed.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The backup, the URL of a store, or a data directory that no server uses.
    #[arg(value_name = "OUT")]
    backup: PathBuf,

    /// The stream or bucket to restore.
    #[arg(value_name = "NAME")]
    name: String,

    /// New name [default: the name in the backup].
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,

    /// Print one JSON object per stream.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreArgs,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Fields: stream, messages, offsets_less, snapshot

Examples:
  headwater restore-stream /backup/headwater demo/hello --as demo/hello-before
  headwater restore-stream /backup/headwater demo";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let Args { backup, name: only, new_name, json, store, server } = args;
    let archive = store.source(backup).and_then(|from| Archive::open(&from));
    let archive = archive.map_err(|error| failed(&error))?;
    let key = key_of(only);
    let streams = archive.streams(key);
    if streams.is_empty() {
        let what = format!("there is no stream or bucket {only} in {}", backup.display());
        return Err(Failure::new(Exit::NotFound, what)
            .hint("`headwater inspect streams` lists those of a data directory".to_owned()));
    }
    let client = Client::new(server)?;
    interrupt::defer()?;
    let mut left_out = Vec::new();
    for stream in &streams {
        let rest = stream.name().strip_prefix(key).unwrap_or_default();
        let name = format!("{}{rest}", new_name.as_deref().map_or(key, key_of));
        let text = if name.starts_with('/') { format!("/v1/stream{name}") } else { name };
        let address: StreamAddress = text.parse().map_err(|error| {
            Failure::because(Exit::Usage, format!("{text} is not a stream name"), &error)
        })?;
        let copy = Copy { client: &client, archive: &archive, stream, address };
        match copy.run() {
            Ok(messages) => screen.record(&copy.fields(messages), *json)?,
            Err(failure) if streams.len() == 1 => return Err(failure),
            Err(failure) if failure.is_conflict() && copy.is_there()? => {
                say(format_args!("{} already exists", copy.address));
            }
            Err(failure) if failure.is_conflict() || failure.is_damage() => {
                say(format_args!("skipped {}: {}", copy.address, failure.reason()));
                left_out.push(failure);
            }
            Err(failure) => return Err(failure),
        }
    }
    if left_out.is_empty() {
        return Ok(());
    }
    let is_damage = left_out.iter().all(Failure::is_damage);
    let exit = if is_damage { Exit::ButDamaged } else { Exit::Conflict };
    let what = format!("{} of {} streams were not restored", left_out.len(), streams.len());
    let hint = if is_damage {
        "`headwater inspect export` saves what is intact of a damaged stream"
    } else {
        "delete the conflicting streams, or restore under other names with --as"
    };
    Err(Failure::new(exit, what).hint(hint.to_owned()))
}

/// The name of a stream or bucket in the data directory.
fn key_of(name: &str) -> &str {
    let base = name.strip_prefix("/v1/stream").filter(|rest| rest.starts_with('/'));
    base.or_else(|| name.strip_prefix("/ds/")).unwrap_or(name)
}

fn is_to_come(at: &str) -> bool {
    OffsetDateTime::parse(at, &Rfc3339).is_ok_and(|at| at > OffsetDateTime::now_utc())
}

/// Copies one stream.
struct Copy<'a> {
    client: &'a Client,
    archive: &'a Archive,
    stream: &'a ArchivedStream,
    address: StreamAddress,
}

impl Copy<'_> {
    /// Copies the stream, and returns the number of messages. After an error, removes the
    /// incomplete copy.
    fn run(&self) -> Result<u64, Failure> {
        let messages = self.fill(self.create()?).inspect_err(|_| {
            if let Err(left) = delete::one(self.client, &self.address) {
                let (name, why) = (&self.address, left.reason());
                say(format_args!("{name} is incomplete and could not be removed: {why}"));
            }
        })?;
        self.tell_losses();
        Ok(messages)
    }

    /// Reports what differs from the original stream.
    fn tell_losses(&self) {
        let (name, retained) = (&self.address, self.stream.retained().0);
        if retained > 0 {
            let cover = self.stream.snapshot().map_or("", |_| ": only its snapshot covers them");
            say(format_args!(
                "{name} lacks the first {retained} bytes, which the original had discarded{cover}"
            ));
        }
        if let Some(at) = self.stream.expires_at().filter(|at| !is_to_come(at)) {
            say(format_args!("{name} has no expiry, since the original one, {at}, has passed"));
        }
    }

    /// Whether the server already has an equal stream.
    fn is_there(&self) -> Result<bool, Failure> {
        let path = self.address.path();
        let head = self.client.head(&self.address, &path, &format!("look at {}", self.address))?;
        let len = self.stream.tail().0 - self.stream.retained().0;
        let is_snapshot_alike = match self.stream.snapshot() {
            Some(_) => head.header("stream-snapshot-offset").is_some(),
            None => snapshot::application_digest(&head).is_none(),
        };
        Ok(head.number("stream-next-offset") == len
            && head.flag("stream-closed") == self.stream.is_closed()
            && head.header("stream-retention") == self.stream.retention_rule().as_deref()
            && is_snapshot_alike)
    }

    fn fields(&self, messages: u64) -> [Field; 4] {
        [
            ("stream", self.address.to_string().into()),
            ("messages", messages.into()),
            // New offsets are smaller by this number, since they start at 0.
            ("offsets_less", self.stream.retained().0.into()),
            ("snapshot", self.stream.snapshot().is_some().into()),
        ]
    }

    /// Converts an error of the backup into a failure for this stream.
    fn damaged(&self, error: &Error) -> Failure {
        failed(error).within(format!("cannot restore {}", self.address))
    }

    fn create(&self) -> Result<StreamWriter<'_>, Failure> {
        let writer = StreamWriter::new(self.client, &self.address, self.stream.content_type(), 0);
        let attributes = self.stream.attributes().map(|text| String::from_utf8_lossy(text));
        let created = writer.create(&Settings {
            ttl: self.stream.ttl().as_deref(),
            // An expiry in the past is omitted, so that the stream is still restored.
            expires_at: self.stream.expires_at().filter(|at| is_to_come(at)),
            attributes: attributes.as_deref(),
        });
        match created {
            Err(failure) if failure.is_conflict() => Err(failure.hint(
                "delete the stream first, or restore under another name with --as".to_owned(),
            )),
            created => created.map(|()| writer),
        }
    }

    fn fill(&self, mut writer: StreamWriter<'_>) -> Result<u64, Failure> {
        let (archive, stream) = (self.archive, self.stream);
        let (mut messages, mut count) = (archive.messages(stream), 0);
        while let Some((_, message)) = messages.next().map_err(|error| self.damaged(&error))? {
            writer.push(match message.split_last() {
                Some((_separator, text)) if stream.is_json() => text,
                _ => &message,
            })?;
            count += 1;
        }
        writer.flush()?;
        if let Some(snapshot) = stream.snapshot() {
            let body = archive.snapshot(snapshot).map_err(|error| self.damaged(&error))?;
            let offset = snapshot.offset.0.saturating_sub(stream.retained().0);
            writer.publish(offset, snapshot.content.as_str(), || Ok(Payload::Bytes(&body)))?;
        }
        writer.finish(stream.retention_rule().as_deref(), stream.is_closed())?;
        Ok(count)
    }
}
