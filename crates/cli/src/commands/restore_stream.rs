//! `headwater restore-stream`: copies streams from a backup to a running server.

mod bucket;
mod scope_streams;
mod unfinished;

use std::path::PathBuf;
use std::sync::OnceLock;

use headwater_offline_commands::{Archive, Error, StreamMetadata};
use serde_json::json;

use self::scope_streams::ScopeStreams;
use self::unfinished::is_unfinished;
use crate::address::StreamAddress;
use crate::client::selection::Namespace;
use crate::client::server_args::ServerArgs;
use crate::client::{Client, retry};
use crate::commands::verify::failed;
use crate::copy::differences::namespace::NamespaceSettings;
use crate::copy::differences::{Copied, Difference, Summary};
use crate::copy::keys::Key;
use crate::copy::original::{Original, Position, Rules};
use crate::copy::stream_reader::{Location, StreamReader};
use crate::copy::stream_writer::{OFFSET_MISMATCH, PENDING_RULE, Route, StreamWriter, lacks_route};
use crate::failure::hint::shell;
use crate::failure::{Exit, Failure, Outcome, unless_broken_pipe};
use crate::interrupt;
use crate::output::screen::{Field, Screen, say};
use crate::parallel;
use crate::source::point_in_time::PointInTimeArgs;

/// Restore a stream or bucket from a backup or store to a running server.
///
/// Streams are created with their messages, offsets, idempotency keys, snapshots, attributes, TTL
/// and retention rule. A missing bucket is created with its limits. Notes on stderr say how the
/// copies differ from the originals. For a bucket, damaged streams are listed and skipped. The
/// backup is not changed.
///
/// If an earlier restore created a stream from the same original, and it holds only the beginning
/// of what the backup has, the rest is appended. This completes an unfinished copy, but it also
/// undoes a rollback to an older backup. A note names each such stream. No other existing stream
/// gets messages. To leave all existing streams as they are, restore under a new name with --as.
///
/// For a bucket, scope streams are skipped, since they would readmit members who were removed after
/// the backup. To restore one, give its own name.
///
/// With the scope `*:admin`, the messages do not count as appended, and the bucket's limits do not
/// apply to them.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The backup, the URL of a store, or a data directory that no server uses.
    #[arg(value_name = "SOURCE")]
    backup: PathBuf,

    /// The stream or bucket to restore.
    #[arg(value_name = "NAME")]
    name: String,

    /// New name [default: the name in the backup].
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,

    #[command(flatten)]
    rules: Rules,

    /// Print one JSON object per stream.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: PointInTimeArgs,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Fields: stream, messages, snapshot, differences

Examples:
  headwater restore-stream /backup/headwater demo/hello --as demo/hello-before
  headwater restore-stream /backup/headwater demo
  headwater restore-stream s3://streams/production demo/deleted --at 15m";

const NAME_CONFLICT_HINT: &str =
    "restore under another name with --as, or delete the stream and its forks first";

/// The most streams that are restored at a time. Each has a batch in memory.
const COPIES_MAX: usize = 32;
/// The most streams whose settings are in memory.
const STREAMS_A_STEP: usize = 1024;

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let Args { backup, name: only, store, server, .. } = args;
    let key = key_of(only);
    let opened = store.source(backup).and_then(|from| Archive::open(&from, key));
    let (archive, streams) = opened.map_err(|error| failed(&error))?;
    let (source_bucket, is_bucket) =
        (key.split('/').next().unwrap_or_default(), !key.contains('/'));
    let settings = archive.bucket(source_bucket);
    let Some(mut settings) = settings.filter(|_| !streams.is_empty() || is_bucket) else {
        let what = format!("there is no stream or bucket {only} in {}", backup.display());
        let hint = "`headwater inspect streams` lists those of a data directory; \
                    in an object store, --at finds deleted ones";
        return Err(Failure::new(Exit::NotFound, what).hint(hint.to_owned()));
    };
    let client = Client::new(server)?;
    interrupt::defer("the same command restores the rest")?;
    let source = NamespaceSettings {
        namespace: source_bucket.parse().unwrap_or(Namespace::Base),
        default_rule: settings.default_rule.clone(),
        subscriptions: Some(settings.subscriptions.clone()),
        alarms: Vec::new(),
    };
    // An empty bucket has no stream from which the name of its copy would follow.
    let first = streams.first().map_or_else(|| format!("{key}/a"), |it| it.name.key().to_owned());
    let target = Namespace::of(&client, &args.address_of(&first)?);
    let mut summary = Summary::default();
    summary.has_keys = true;
    // A single stream also brings back the limits of its own bucket, if that was deleted.
    if let Namespace::Bucket(name) = &target
        && (is_bucket || (name == source_bucket && !settings.limits.is_empty()))
    {
        settings.default_rule = settings.default_rule.filter(|_| is_bucket);
        bucket::create_if_missing(&client, name, &settings)?;
        bucket::compare_limits(&client, name, &settings, &mut summary);
    }
    let left_out = restore_all(args, &archive, &streams, &client, screen, &mut summary);
    if left_out.is_ok() {
        summary.compare(Some(&source), Some(&NamespaceSettings::read(&client, target)));
    }
    summary.print();
    fail_for(&left_out?, streams.len())
}

/// Returns the failures of the skipped streams.
fn restore_all(
    args: &Args,
    archive: &Archive,
    streams: &[StreamMetadata],
    client: &Client,
    screen: Screen,
    summary: &mut Summary,
) -> Result<Vec<Failure>, Failure> {
    let mut left_out = Vec::new();
    let lacks_restore_route = &OnceLock::new();
    let is_named = matches!(streams, [only] if only.name.key() == key_of(&args.name));
    let scope_streams = if is_named { None } else { Some(ScopeStreams::of(client)?) };
    for streams in streams.chunks(STREAMS_A_STEP) {
        let copies = streams.iter().map(|stream| {
            let (address, rules) = (args.address_of(stream.name.key())?, args.rules);
            let original = original(archive, stream);
            Ok(Copy { client, archive, stream, original, rules, address, lacks_restore_route })
        });
        let mut copies: Vec<Copy<'_>> = copies.collect::<Result<_, Failure>>()?;
        let is_skipped = |copy: &mut Copy<'_>| {
            let includes =
                |all: &ScopeStreams<'_>| all.include(&copy.address, archive, copy.stream);
            scope_streams.as_ref().is_some_and(includes)
        };
        for skipped in copies.extract_if(.., is_skipped) {
            summary.add_one(&skipped.address, Difference::ScopeStreamSkipped);
        }
        parallel::in_order(&copies, COPIES_MAX, Copy::run, |copy, copied| {
            match copied {
                Ok(Copied { row: fields, differences }) => {
                    summary.add(&copy.address, &differences);
                    unless_broken_pipe(screen.record(&fields, args.json))?;
                }
                Err(failure) if failure.is_conflict() && copy.set_omitted_rule()? => {
                    say(format_args!("{} already exists, and has its rule now", copy.address));
                }
                Err(failure) if is_named => return Err(failure),
                Err(failure)
                    if failure.is_conflict() && retry::while_stale(|| copy.is_there(summary))? =>
                {
                    say(format_args!("{} already exists", copy.address));
                }
                Err(failure) if failure.is_conflict() || failure.is_damage() => {
                    say(format_args!("skipped {}: {}", copy.address, failure.reason()));
                    left_out.push(failure);
                }
                Err(failure) => return Err(failure),
            }
            Ok(())
        })?;
    }
    Ok(left_out)
}

/// Fails if any of `all` streams was left out.
fn fail_for(left_out: &[Failure], all: usize) -> Outcome {
    if left_out.is_empty() {
        return Ok(());
    }
    let is_damage = left_out.iter().all(Failure::is_damage);
    let exit = if is_damage { Exit::ButDamaged } else { Exit::Conflict };
    let what = format!("{} of {all} streams were not restored", left_out.len());
    let hint = if is_damage {
        "`headwater inspect export` saves what is intact of a damaged stream"
    } else {
        "restore under other names with --as, or delete the conflicting streams if nothing in them \
         is needed"
    };
    Err(Failure::new(exit, what).hint(hint.to_owned()))
}

/// The name of a stream or bucket in the data directory.
fn key_of(name: &str) -> &str {
    let base = name.strip_prefix("/v1/stream").filter(|rest| rest.starts_with('/'));
    base.or_else(|| name.strip_prefix("/ds/")).unwrap_or(name)
}

impl Args {
    /// The name of the copy of `stream`.
    fn address_of(&self, stream: &str) -> Result<StreamAddress, Failure> {
        let key = key_of(&self.name);
        let rest = stream.strip_prefix(key).unwrap_or_default();
        let name = format!("{}{rest}", self.new_name.as_deref().map_or(key, key_of));
        let text = if name.starts_with('/') { format!("/v1/stream{name}") } else { name };
        text.parse().map_err(|error| {
            Failure::because(Exit::Usage, format!("{text} is not a stream name"), &error)
        })
    }
}

fn original(archive: &Archive, stream: &StreamMetadata) -> Original {
    let record = if stream.is_json() { stream.first.0 } else { 0 };
    Original {
        content_type: stream.content.as_str().to_owned(),
        incarnation: Some(archive.incarnation(stream)),
        path: None,
        trimmed_at: stream.is_trimmed.then_some(Position { offset: stream.retained.0, record }),
        has_snapshot: stream.application_snapshot().is_some(),
        properties: stream.properties.as_deref().cloned().unwrap_or_default(),
        ttl: stream.life.window().map(|window| window.to_string()),
        expires_at: stream.life.ends_at().map(|at| at.as_str().to_owned()),
        rule: stream.rule.as_ref().map(|rule| rule.0.to_string()),
        is_awaited: false,
    }
}

/// Copies one stream.
struct Copy<'a> {
    client: &'a Client,
    archive: &'a Archive,
    stream: &'a StreamMetadata,
    original: Original,
    rules: Rules,
    address: StreamAddress,
    /// Set by the first copy that the server refuses for its route.
    lacks_restore_route: &'a OnceLock<()>,
}

impl Copy<'_> {
    /// Copies the stream, or completes the copy of an earlier run.
    fn run(&self) -> Result<Copied<[Field; 4]>, Failure> {
        let conflict = match self.create() {
            Ok((mut writer, route)) => {
                let copied = self.complete(&mut writer, route);
                return copied.inspect_err(|_| writer.remove_unless_grown());
            }
            Err(failure) if failure.is_conflict() => failure,
            Err(failure) => return Err(failure),
        };
        let Some(copy) = retry::while_stale(|| self.unfinished_copy())? else {
            return Err(conflict);
        };
        // This stream is never removed: its last messages can be equal ones of another client.
        let route = self.route();
        let mut writer = StreamWriter::resume(self.client, &self.address, &copy).with_route(route);
        let end = writer.tail();
        let completed = self.complete(&mut writer, route);
        if completed.is_ok() || writer.has_pushed() {
            say(format_args!(
                "note: {} existed, and this restore has added to it what the backup has from \
                 offset {end:020} on",
                self.address.printable()
            ));
        }
        completed
    }

    /// Writes what the copy lacks.
    fn complete(
        &self,
        writer: &mut StreamWriter<'_>,
        route: Route,
    ) -> Result<Copied<[Field; 4]>, Failure> {
        let messages = self.fill(writer).map_err(|failure| match failure.code() {
            Some(OFFSET_MISMATCH) => self.conflict_with_writer(),
            _ => failure,
        })?;
        let mut differences = self.original.differences(self.rules);
        differences.add_if(route == Route::Client && messages > 0, Difference::CountedAsAppended);
        differences.add_if(writer.has_omitted_keys(), Difference::KeysOmitted);
        let fields = [
            ("stream", self.address.to_string().into()),
            ("messages", messages.into()),
            ("snapshot", self.original.has_snapshot.into()),
            ("differences", json!(differences)),
        ];
        Ok(Copied { row: fields, differences })
    }

    /// The failure if another client has appended to the copy, which then stays as it is.
    fn conflict_with_writer(&self) -> Failure {
        let mut hint = "restore under another name with --as".to_owned();
        if let Some(rule) = self.original.rule_of_copy(self.rules) {
            let name = shell(&self.address.printable());
            let command = format!("headwater retention-rule {name} {}", shell(rule));
            hint = format!("{hint}. This stream lacks its retention rule, which `{command}` sets");
        }
        Failure::new(Exit::Conflict, self.what())
            .causes(["another client has appended to it during the restore"])
            .hint(hint)
    }

    /// The stream on the server, unless it is gone or may not be read.
    fn existing(&self) -> Result<Option<StreamReader<'_>>, Failure> {
        match StreamReader::open(self.client, Location::Headwater(&self.address)) {
            Err(failure) if failure.is_transient() => Err(failure),
            copy => Ok(copy.ok()),
        }
    }

    /// The stream on the server, if an earlier run has begun it and it has no other messages.
    fn unfinished_copy(&self) -> Result<Option<StreamReader<'_>>, Failure> {
        let rule = self.original.rule_of_copy(self.rules);
        let copy = self.existing()?;
        let copy = copy.filter(|copy| is_unfinished(copy, self.stream, &self.original, rule));
        let Some(copy) = copy else { return Ok(None) };
        let is_prefix = self.has_messages(&copy, copy.tail().unwrap_or(0))?;
        Ok(is_prefix.then_some(copy))
    }

    /// The stream on the server, if it has the same end and the same kind of snapshot.
    fn complete_copy(&self) -> Result<Option<StreamReader<'_>>, Failure> {
        Ok(self.existing()?.filter(|copy| {
            copy.tail() == Some(self.stream.tail.0)
                && copy.is_closed() == self.stream.closed
                && copy.snapshot_offset().is_some() == self.original.has_snapshot
        }))
    }

    /// Whether the server already has an equal stream. Notes if that has discarded more.
    fn is_there(&self, summary: &mut Summary) -> Result<bool, Failure> {
        let rules = [self.original.rule.as_deref(), self.original.rule_of_copy(self.rules)];
        let copy = self.complete_copy()?.filter(|copy| rules.contains(&copy.retention_rule()));
        let Some(copy) = copy else { return Ok(false) };
        let incarnations = [copy.source_incarnation(), copy.pin.identity()];
        let is_equal = incarnations.contains(&self.original.incarnation.as_deref())
            || self.has_messages(&copy, self.stream.tail.0)?;
        if is_equal && copy.retained() > self.original.retained() {
            summary.add_one(&self.address, Difference::OnlyInBackup);
        }
        Ok(is_equal)
    }

    /// Whether the messages that `copy` retains are those before the offset `end` in the backup.
    fn has_messages(&self, copy: &StreamReader<'_>, end: u64) -> Result<bool, Failure> {
        let start = end.saturating_sub(copy.len().unwrap_or(0));
        let (mut found, mut expected) = (blake3::Hasher::new(), blake3::Hasher::new());
        copy.each_message(None, |message| {
            found.update(&message.len().to_le_bytes()).update(message);
            Ok(())
        })?;
        let read = self.each_message(end, |offset, message| {
            if offset >= start {
                expected.update(&message.len().to_le_bytes()).update(message);
            }
            Ok(())
        });
        match read {
            Err(failure) if failure.is_damage() => Ok(false),
            read => read.map(|()| found.finalize() == expected.finalize()),
        }
    }

    /// Sets the rule that a run without `--all-rules` has omitted. Returns whether it did.
    /// Any other rule can be missing because the user has removed it to keep the messages.
    fn set_omitted_rule(&self) -> Result<bool, Failure> {
        let Some(rule) = self.original.requested_rule(self.rules) else { return Ok(false) };
        let copy = self.complete_copy()?.filter(|copy| {
            copy.retention_rule().is_none()
                && copy.source_incarnation() == self.original.incarnation.as_deref()
        });
        let Some(copy) = copy else { return Ok(false) };
        StreamWriter::resume(self.client, &self.address, &copy).set_rule(Some(rule)).map(|()| true)
    }

    /// Calls `each` with the offset and the text of each message in the backup that begins before
    /// the offset `end`.
    fn each_message(&self, end: u64, mut each: impl FnMut(u64, &[u8]) -> Outcome) -> Outcome {
        let mut messages = self.archive.messages(self.stream);
        while let Some((offset, message)) = messages.next().map_err(|error| self.damaged(&error))?
            && offset < end
        {
            interrupt::check()?;
            match message.split_last() {
                Some((_separator, text)) if self.stream.is_json() => each(offset, text)?,
                _ => each(offset, &message)?,
            }
        }
        Ok(())
    }

    /// Converts an error of the backup into a failure for this stream.
    fn damaged(&self, error: &Error) -> Failure {
        failed(error).within(self.what())
    }

    fn what(&self) -> String {
        format!("cannot restore {}", self.address)
    }

    fn route(&self) -> Route {
        self.lacks_restore_route.get().map_or(Route::Restore, |()| Route::Client)
    }

    fn create(&self) -> Result<(StreamWriter<'_>, Route), Failure> {
        let Self { client, address, original, lacks_restore_route, .. } = self;
        let attributes = self.stream.attributes.as_ref().map(|text| String::from_utf8_lossy(text));
        let route = self.route();
        let rule = original.rule_of_copy(self.rules).and(Some(PENDING_RULE));
        match StreamWriter::create(client, address, original, attributes.as_deref(), rule, route) {
            Err(failure) if lacks_route(&failure, route) => {
                lacks_restore_route.get_or_init(|| ());
                self.create()
            }
            // The server's text is about `If-None-Match`, which the user has not sent.
            Err(failure) if failure.code() == Some("PRECONDITION_FAILED") => {
                Err(Failure::new(Exit::Conflict, self.what())
                    .causes(["a stream with this name exists"])
                    .hint(NAME_CONFLICT_HINT))
            }
            Err(failure) if failure.code() == Some("STREAM_HELD") => Err(failure.hint(format!(
                "restore under another name with --as, or first delete the forks that `headwater \
                 forks {}` lists",
                shell(&address.printable())
            ))),
            Err(failure) if failure.is_conflict() => Err(failure.hint(NAME_CONFLICT_HINT)),
            created => Ok((created?, route)),
        }
    }

    /// The idempotency keys of the stream in the backup.
    fn keys(&self) -> Vec<Key> {
        let producers = self.archive.producers(self.stream);
        let keys = producers.filter_map(|(id, state)| {
            let records = state.last.start.0..state.last.next.0;
            Key::of(id, state.epoch, state.seq, Some(records), self.stream.is_json())
        });
        keys.collect()
    }

    /// Returns the number of messages that the copy has.
    fn fill(&self, writer: &mut StreamWriter<'_>) -> Result<u64, Failure> {
        let (archive, stream) = (self.archive, self.stream);
        let mut count = 0;
        let first_missing = writer.tail();
        self.each_message(stream.tail.0, |offset, message| {
            if offset == first_missing {
                writer.copy_keys(Some(self.keys()), stream.first.0 + count)?;
            }
            count += 1;
            if offset < first_missing { Ok(()) } else { writer.push(message) }
        })?;
        if first_missing == stream.tail.0 {
            // No message is left to carry a key, so this only finds those that the copy lacks.
            writer.copy_keys(Some(self.keys()), stream.next.0)?;
        }
        writer.flush()?;
        if let Some(snapshot) = stream.application_snapshot() {
            let body = archive.snapshot(snapshot).map_err(|error| self.damaged(&error))?;
            let offset = snapshot.offset.0;
            writer
                .publish(offset, snapshot.content.as_str(), false, |call| call.send_bytes(&body))?;
        }
        writer.finish(self.original.rule_of_copy(self.rules), stream.closed)?;
        Ok(count)
    }
}
