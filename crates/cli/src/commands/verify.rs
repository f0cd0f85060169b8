//! `headwater verify`: checks all data in a data directory, backup or object store for damage.

use std::path::PathBuf;
use std::time::Instant;

use headwater_offline_commands::{self as offline, Report, Verdict};
use serde_json::Value;

use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Field, Screen, json_line, print, printable, say};
use crate::source::StoreArgs;

/// Check a data directory, backup or object store for damage.
///
/// Reads all files and changes nothing. Fails if a server uses the directory, and prevents a server
/// from starting on it. Exits with 0 if there is no damage, 7 if there is, and 2 if a file has an
/// unknown format version.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// The data directory, the backup, or the URL of a store, which may be in use.
    dir: PathBuf,

    /// Print one JSON object per finding, and one with the summary.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater verify /var/lib/headwater
  headwater verify s3://streams/production
  headwater verify /var/lib/headwater --json | jq -r 'select(.finding == \"damage\") | .file'";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    let started = Instant::now();
    let report = offline::verify(args.store.source(&args.dir)?)?;
    let seconds = started.elapsed().as_secs_f64().max(1e-6);
    findings(&report, args.json)?;
    let damage = report.findings.iter().filter(|f| f.verdict == Verdict::Damage).count();
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let rate = (report.scanned.bytes as f64 / 1e6 / seconds).round();
    let fields: [Field; 6] = [
        ("files", report.scanned.files.into()),
        ("bytes", report.scanned.bytes.into()),
        ("streams", report.streams.of_clients().count().into()),
        ("damage", damage.into()),
        ("findings", (report.findings.len() as u64 + report.more_findings).into()),
        ("mb_per_s", rate.into()),
    ];
    screen.record(&fields, args.json)?;
    to_outcome(&report, &args.dir.display().to_string())
}

/// Prints each finding with its location and the affected streams.
pub(crate) fn findings(report: &Report, json: bool) -> Outcome {
    for finding in &report.findings {
        let streams = report.names(finding);
        let at = finding.at.offset.unwrap_or(0);
        if json {
            let fields: [Field; 8] = [
                ("finding", finding.verdict.to_string().into()),
                ("part", finding.part.to_string().into()),
                ("file", finding.at.path.clone().into()),
                ("offset", at.into()),
                ("len", finding.len.into()),
                ("detail", finding.detail.clone().into()),
                ("streams", streams.into()),
                ("more_streams", finding.more_streams.into()),
            ];
            print(json_line(&fields).as_bytes())?;
            continue;
        }
        let span = if finding.len > 0 { format!(", {} bytes", finding.len) } else { String::new() };
        let (verdict, part) = (finding.verdict, finding.part);
        let path = printable(&finding.at.path);
        let more = match finding.more_streams {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        let affected = match streams.as_slice() {
            [] => String::new(),
            some => format!(" [{}{more}]", printable(&some.join(", "))),
        };
        let detail = printable(&finding.detail);
        let line = format!("{verdict}\t{path}\tbyte {at}{span}\t{part}: {detail}{affected}\n");
        print(line.as_bytes())?;
    }
    if report.more_findings > 0 {
        say(format_args!("{} more findings are not listed", report.more_findings));
    }
    Ok(())
}

/// Converts a report into the command's outcome.
pub(crate) fn to_outcome(report: &Report, what: &str) -> Outcome {
    match report.worst() {
        Some(Verdict::Damage) => {
            let mut hint = "docs/runbook.md explains what to do".to_owned();
            if !what.contains("://") {
                hint +=
                    "; a plain copy of a directory that a server was writing to is damaged, too";
            }
            Err(Failure::new(Exit::Corrupt, format!("{what} is damaged")).hint(hint))
        }
        Some(Verdict::Version) => {
            let what = format!("{what} has files of an unknown format version");
            Err(Failure::new(Exit::Usage, what))
        }
        _ => Ok(()),
    }
}

/// Converts an error of the offline tools.
pub(crate) fn failed(error: &offline::Error) -> Failure {
    let exit = match error.kind {
        offline::Kind::Corrupt => Exit::Corrupt,
        offline::Kind::Format | offline::Kind::Locked => Exit::Usage,
        offline::Kind::Unavailable => Exit::Unavailable,
        _ => Exit::Failed,
    };
    let what = printable(&error.to_string());
    let failure = match &error.source {
        Some(source) => Failure::because(exit, what, source),
        None => Failure::new(exit, what),
    };
    match error.kind {
        offline::Kind::Locked => failure.hint(
            "stop the server, or wait for the backup that writes there; `headwater backup` works \
             while a server runs, and so does `headwater verify` on a backup",
        ),
        offline::Kind::Unavailable => failure.within("cannot read the object store".to_owned()),
        _ => failure,
    }
}

impl From<offline::Error> for Failure {
    fn from(error: offline::Error) -> Self {
        failed(&error)
    }
}

/// Converts a value to JSON.
pub(crate) fn value(value: &offline::Value) -> Value {
    match value {
        offline::Value::Number(number) => (*number).into(),
        offline::Value::Id(id) => format!("{id:032x}").into(),
        offline::Value::Stream(id) => offline::id_text(*id).into(),
        offline::Value::Text(text) => text.as_ref().into(),
        offline::Value::Flag(flag) => (*flag).into(),
    }
}
