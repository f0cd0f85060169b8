//! `headwater export`: writes the streams of a running server to plain files.

mod files;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use headwater_core::values::Properties;
use serde_json::{Value, json};

use self::files::{Index, Output};
use crate::address::StreamAddress;
use crate::answer::TextStreams;
use crate::client::incarnation::Pin;
use crate::client::link::OrLink;
use crate::client::selection::{Name, Namespace, Selection, prefix_needs_bucket};
use crate::client::server_args::ServerArgs;
use crate::client::snapshot::has_placeholder;
use crate::client::{Client, retry};
use crate::copy::differences::namespace::NamespaceSettings;
use crate::copy::differences::{Copied, Difference, Differences};
use crate::copy::stream_reader::{Location, StreamReader};
use crate::copy::transfer::{Results, progress};
use crate::failure::{Failure, Outcome};
use crate::interrupt;
use crate::json::push_line;
use crate::output::screen::Screen;
use crate::output::table::{Column, Kind};
use crate::parallel;

/// Write a stream, or the streams of a bucket, to plain files.
///
/// Streams are read from a running server, not all at the same instant. `headwater backup` saves
/// all streams at one point in time.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// A stream, a bucket, /v1/stream, or a signed link.
    name: OrLink<Name>,

    /// A new or empty directory.
    out: PathBuf,

    /// Export only the streams whose names have this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// Write each JSON message as an object with `record`, `time_ms` and `value`, for analysis.
    ///
    /// Streams of other types have neither records nor times, and this flag does not affect them.
    #[arg(long)]
    records: bool,

    /// Print one JSON object per stream.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Files:
  index.ndjson           metadata and file names of each complete stream
  streams/NAME.ndjson    a JSON stream, one message per line, for `append --batch --keep-arrays`
  streams/NAME.bin       the bytes of any other stream
  streams/NAME.offsets   offset, position in NAME.bin and length of each message
  streams/NAME.snapshot  the snapshot
  streams/NAME.attrs     the attributes

Examples:
  headwater export demo saved
  headwater export demo saved --records
  headwater export /v1/stream saved --prefix chat/";

const COLUMNS: &[Column] = &[
    Column::new("stream", Kind::Text),
    Column::new("messages", Kind::Number),
    Column::new("bytes", Kind::Number),
    Column::new("file", Kind::Text).optional(1),
    Column::new("differences", Kind::JsonOnly),
];

/// The most streams that are exported at a time, so that the disk syncs their files together. Each
/// has a page in memory.
const EXPORTS_MAX: usize = 16;

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let client = args.name.client(&args.server)?;
    files::require_empty(&args.out)?;
    interrupt::defer("the export has only the streams in its index.ndjson")?;
    let mut results = Results::new(COLUMNS, screen, args.json);
    results.summary.has_times = args.records;
    let mut namespace = None;
    let mut index = Index::new(&args.out);
    let export = |stream: &StreamAddress| {
        let pin = Pin::default();
        retry::while_stale(|| {
            interrupt::check()?;
            let reader = StreamReader::open_source(&client, Location::Headwater(stream), &pin)?;
            let entry = Export { reader, stream, out: &args.out, with_records: args.records }.run();
            if entry.as_ref().is_err_and(|failure| failure.is_stale() || failure.is_interrupted()) {
                files::remove_stream(&args.out, &stream.relative_name())?;
            }
            entry
        })
    };
    let mut export_all = |streams: &[StreamAddress]| {
        parallel::in_order(streams, EXPORTS_MAX, export, |stream, entry| {
            if let Ok(Copied { row, .. }) = &entry {
                index.add(row)?;
                namespace = Some(Namespace::of(&client, stream));
            }
            results.add(stream, entry)
        })
    };
    let outcome = match (&*args.name, args.prefix.as_deref()) {
        (Name::Stream(stream), None) => export_all(std::slice::from_ref(stream)),
        (Name::Stream(_), Some(_)) => return Err(prefix_needs_bucket()),
        (Name::Namespace(namespace), prefix) => {
            Selection::new(namespace, prefix, &args.server.url).each_page(&client, export_all)
        }
    };
    let outcome = outcome.and(index.finish());
    if outcome.is_err() {
        files::remove_empty_folder(&args.out);
    }
    let settings = namespace.map(|namespace| NamespaceSettings::read(&client, namespace));
    results.summary.compare(settings.as_ref(), None);
    results.finish(outcome)?;
    if let Some(text_streams) = text_streams(&client, args) {
        text_streams.say_not_exported();
    }
    Ok(())
}

/// The answers of the exported chats, unless they are exported too.
fn text_streams(client: &Client, args: &Args) -> Option<TextStreams> {
    match &*args.name {
        Name::Stream(stream) => TextStreams::of_chat(client, stream),
        Name::Namespace(namespace) => {
            let prefix = args.prefix.as_deref()?;
            let selection = Selection::new(namespace, Some(prefix), &args.server.url);
            TextStreams::of_chats(client, &selection, prefix)
        }
    }
}

/// Exports one stream.
struct Export<'a> {
    reader: StreamReader<'a>,
    stream: &'a StreamAddress,
    out: &'a Path,
    with_records: bool,
}

struct Written {
    messages: u64,
    bytes: u64,
}

impl Export<'_> {
    /// Returns the stream's entry in the index.
    fn run(&self) -> Result<Copied<Value>, Failure> {
        // The snapshot comes first, since the server removes it when it is replaced.
        let snapshot = self.snapshot()?;
        let attrs = self.reader.attributes()?.map(|text| self.file("attrs")?.fill(&text[..]));
        let is_json = self.reader.is_json();
        let has_records = is_json && self.with_records;
        let mut data = self.file(if is_json { "ndjson" } else { "bin" })?;
        let mut offsets = (!is_json).then(|| self.file("offsets")).transpose()?;
        let mut differences = Differences::default();
        differences.add_if(
            self.reader.retained() > 0 && snapshot.is_null(),
            Difference::BeginningDiscarded,
        );
        let Written { messages, bytes } = if has_records {
            self.records(&mut data)?
        } else {
            self.messages(&mut data, offsets.as_mut(), &mut differences)?
        };
        let (head, retained) = (&self.reader.head, self.reader.retained());
        let Properties { is_imported, copy_of } = &self.reader.properties;
        let entry = json!({
            "stream": self.stream.to_string(),
            "content_type": self.reader.content_type,
            "closed": head.flag("stream-closed"),
            "ttl_seconds": head.number("stream-ttl"),
            "expires_at": head.text("stream-expires-at"),
            "retention_rule": self.reader.retention_rule(),
            "record_first": head.number("stream-record-first"),
            "retained_offset": format!("{retained:020}"),
            "next_offset": format!("{:020}", retained + bytes),
            "messages": messages,
            "bytes": bytes,
            "file": data.finish()?,
            "offsets_file": offsets.map(Output::finish).transpose()?,
            "attrs_file": attrs.transpose()?,
            "snapshot": snapshot,
            "snapshot_placeholder": has_placeholder(head),
            "trimmed": self.reader.is_trimmed(),
            "retention_waits_for": head.text("stream-retention-waits-for"),
            "incarnation": self.reader.pin.identity(),
            "imported": is_imported,
            "copy_of": copy_of,
        });
        Ok(Copied { row: entry, differences })
    }

    /// Writes bytes and their `offsets`, or else lines.
    fn messages(
        &self,
        data: &mut Output,
        mut offsets: Option<&mut Output>,
        differences: &mut Differences,
    ) -> Result<Written, Failure> {
        let mut bar = progress("exporting", self.stream, self.reader.len());
        let retained = self.reader.retained();
        let (mut count, mut position, mut line) = (0, 0, Vec::new());
        self.reader.each_message(None, |message| {
            if let Some(offsets) = &mut offsets {
                let (offset, len) = (retained + position, message.len());
                line.clear();
                writeln!(line, "{offset:020}\t{position}\t{len}").expect("memory takes any text");
                offsets.write(&line)?;
                data.write(message)?;
            } else if memchr::memchr2(b'\n', b'\r', message).is_some() {
                differences.add_if(true, Difference::LineBreaksReplaced);
                line.clear();
                push_line(message, &mut line);
                data.write(&line)?;
            } else {
                data.write(message)?;
                data.write(b"\n")?;
            }
            let len = self.reader.stored_len(message);
            (count, position) = (count + 1, position + len);
            bar.add(len);
            Ok(())
        })?;
        Ok(Written { messages: count, bytes: position })
    }

    /// Writes one line for each message, with its record and its time.
    fn records(&self, data: &mut Output) -> Result<Written, Failure> {
        let mut bar = progress("exporting", self.stream, None);
        let mut messages = 0;
        let end = self.reader.each_record(&mut |record| {
            messages += 1;
            bar.add(record.len() as u64);
            data.write(record)?;
            data.write(b"\n")
        })?;
        Ok(Written { messages, bytes: end - self.reader.retained() })
    }

    fn snapshot(&self) -> Result<Value, Failure> {
        let Some(snapshot) = self.reader.snapshot()? else { return Ok(Value::Null) };
        let file = retry::repeatable(|| {
            let body = self.reader.snapshot_body(&snapshot)?;
            self.file("snapshot")?.fill(body)
        })?;
        Ok(json!({
            "offset": format!("{:020}", snapshot.offset),
            "content_type": snapshot.content_type,
            "file": file,
        }))
    }

    fn file(&self, extension: &str) -> Result<Output, Failure> {
        Output::of_stream(self.out, &self.stream.relative_name(), extension)
    }
}
