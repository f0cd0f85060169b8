//! `headwater inspect`: contents of the files in a data directory.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use headwater_offline_commands::{self as offline, Fact, Report};

use crate::commands::verify;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Field, Screen, cell, json_line, print};
use crate::source::StoreArgs;

/// Show the contents of a data directory's files, or export its intact data.
///
/// Changes nothing. No server may use the directory. Damage is listed after the intact data, with
/// exit code 7.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    /// Show the frames, entries and footer of a log file.
    Log(FileArgs),
    /// Show the runs of a segment.
    Segment(FileArgs),
    /// Show the images in a checkpoint.
    Checkpoint(FileArgs),
    /// Show the manifest.
    Manifest(FileArgs),
    /// Show all streams of a data directory.
    Streams(DirArgs),
    /// Show the contents of all files of a data directory.
    Dir(DirArgs),
    Export(ExportArgs),
}

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct FileArgs {
    /// The file, in its data directory. The URL of a store can replace the directory.
    path: PathBuf,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DirArgs {
    /// The data directory, or the URL of a store.
    dir: PathBuf,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreArgs,
}

/// Export the intact data of every stream to a new directory.
///
/// OUT/streams/ has a file per stream with its intact bytes, starting at the earliest readable
/// byte, without separators, as a read returns them. In JSON streams, a comma follows each message.
/// OUT/index.json maps files to streams, with content type, available offsets (`ranges`) and
/// missing ones (`gaps`).
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ExportArgs {
    /// The data directory, or the URL of a store.
    dir: PathBuf,

    /// Target directory: missing or empty.
    out: PathBuf,

    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreArgs,
}

const MANIFEST: &str = "MANIFEST";

const EXAMPLES: &str = "\
Examples:
  headwater inspect dir /var/lib/headwater
  headwater inspect streams /var/lib/headwater --json
  headwater inspect streams s3://streams/production
  headwater inspect manifest /var/lib/headwater/MANIFEST
  headwater inspect log /var/lib/headwater/log/0000000007.log
  headwater inspect segment /var/lib/headwater/segment/0000000005.seg
  headwater inspect checkpoint /var/lib/headwater/checkpoint/0000000003.ckpt
  headwater inspect export /var/lib/headwater /tmp/saved";

pub(crate) fn run(verb: &Verb, screen: Screen) -> Outcome {
    match verb {
        Verb::Log(args) => file(args, "log"),
        Verb::Segment(args) => file(args, "segment"),
        Verb::Checkpoint(args) => file(args, "checkpoint"),
        Verb::Manifest(args) => file(args, ""),
        Verb::Streams(args) => streams(args),
        Verb::Dir(args) => print_facts(&args.store, &args.dir, None, args.json),
        Verb::Export(args) => export(args, screen),
    }
}

/// The data directory is the file's directory, or the parent of its folder.
fn file(args: &FileArgs, folder: &str) -> Outcome {
    let is_url = offline::url_scheme(&args.path).is_some();
    let path = if is_url { Ok(args.path.clone()) } else { std::path::absolute(&args.path) };
    let path = path.map_err(|e| Failure::because(Exit::Usage, "cannot find the file", &e))?;
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let parent = path.parent().unwrap_or(Path::new("/"));
    if folder.is_empty() {
        let (dir, name) =
            if is_url && name != MANIFEST { (&*path, MANIFEST) } else { (parent, name) };
        return print_facts(&args.store, dir, Some(name), args.json);
    }
    if parent.file_name().is_none_or(|name| name != folder) {
        let what = format!(
            "{}: expected a file in the folder {folder}/ of a data directory",
            args.path.display()
        );
        return Err(Failure::new(Exit::Usage, what));
    }
    let root = parent.parent().unwrap_or(Path::new("/"));
    print_facts(&args.store, root, Some(&format!("{folder}/{name}")), args.json)
}

fn print_facts(store: &StoreArgs, dir: &Path, file: Option<&str>, json: bool) -> Outcome {
    let mut printed = Ok(());
    let mut print_fact = |fact: Fact| {
        if printed.is_ok() {
            printed = print(line(&fact, json).as_bytes());
        }
    };
    let report = store.source(dir).and_then(|from| offline::inspect(&from, file, &mut print_fact));
    printed?;
    end(&report?, dir, json)
}

/// Formats a fact as a line: type, position and fields.
fn line(fact: &Fact, json: bool) -> String {
    if json {
        let mut fields: Vec<Field> = vec![("what", fact.what.into()), ("at", fact.at.into())];
        fields.extend(fact.fields.iter().map(|(name, value)| (*name, verify::value(value))));
        return json_line(&fields);
    }
    let fields = fact.fields.iter();
    let fields = fields.map(|(name, value)| format!("\t{name}={}", cell(&verify::value(value))));
    format!("{}\t@{}{}\n", fact.what, fact.at, fields.collect::<String>())
}

fn streams(args: &DirArgs) -> Outcome {
    let report = offline::inspect(&args.store.source(&args.dir)?, None, &mut |_| {})?;
    for stream in report.streams.of_clients() {
        let fields: [Field; 10] = [
            ("stream", stream.name.key().into()),
            ("id", offline::id_text(stream.id).into()),
            ("content_type", stream.content.as_str().into()),
            ("closed", stream.closed().into()),
            ("deleted", stream.is_soft_deleted().into()),
            ("retained_offset", stream.retained().0.into()),
            ("next_offset", stream.tail.0.into()),
            ("record_first", stream.first().0.into()),
            ("record_next", stream.next().0.into()),
            ("snapshot_offset", stream.snapshot().map(|snapshot| snapshot.offset.0).into()),
        ];
        let text = if args.json {
            json_line(&fields)
        } else {
            let cells: Vec<String> = fields.iter().map(|(_, value)| cell(value)).collect();
            cells.join("\t") + "\n"
        };
        print(text.as_bytes())?;
    }
    end(&report, &args.dir, args.json)
}

fn export(args: &ExportArgs, screen: Screen) -> Outcome {
    let export = offline::export(&args.store.source(&args.dir)?, &args.out)?;
    let fields: [Field; 3] = [
        ("streams", export.streams.into()),
        ("bytes", export.bytes.into()),
        ("incomplete", export.incomplete.into()),
    ];
    verify::findings(&export.report, args.json)?;
    screen.record(&fields, args.json)?;
    verify::to_outcome(&export.report, &args.dir.display().to_string())
}

fn end(report: &Report, dir: &Path, json: bool) -> Outcome {
    verify::findings(report, json)?;
    verify::to_outcome(report, &dir.display().to_string())
}
