//! `headwater redact`: overwrites a text wherever some streams have it.
//!
//! `text` reads the text, and `search` finds it in bytes. `finding` searches one stream, and
//! `scope` all of them. `clean` removes what they have found.

mod clean;
mod finding;
mod scope;
mod search;
mod text;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;

use self::clean::Attempt;
use self::finding::Finding;
use self::scope::Scope;
use self::text::Text;
use crate::address::StreamAddress;
use crate::answer::TextStreams;
use crate::client::Client;
use crate::client::selection::{Name, Selection, address_of, prefix_needs_bucket};
use crate::client::server_args::ServerArgs;
use crate::confirm;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::say;

/// Overwrite a secret with x in a stream, and keep the stream.
///
/// Searches the messages, the snapshot and the attributes of the stream and of its forks. Also
/// finds a text that is split over messages: in JSON, it joins the strings at the same path. It
/// does not find encoded or reworded copies. The text is never printed or sent.
///
/// Lists the streams that have the text, and asks for confirmation. A redaction cannot be undone.
/// It also changes the streams that share the messages, and empties the snapshots that cover them.
/// Needs the scope *:admin.
///
/// Exits with 0 only if a last search finds the text nowhere, and with 3 if the first one has found
/// nothing. Afterwards, `headwater purge` erases the old bytes.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// BUCKET/STREAM, or a path under /v1/stream/ or /ds/. With --prefix: BUCKET or /v1/stream.
    #[arg(value_name = "STREAM")]
    name: Name,

    /// The file with the text, or `-` for stdin. Line breaks around the text are ignored.
    #[arg(long, value_name = "FILE")]
    text_file: PathBuf,

    /// Search all streams whose names have this prefix. Can be repeated.
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    prefix: Vec<String>,

    /// Do not ask for confirmation. Without it, a script only gets the list of streams.
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater redact demo/hello --text-file secret.txt
  headwater redact demo --prefix chat-7 --prefix answer-7. --text-file secret.txt --yes";

/// How often the command redacts what a search has found. A further round is needed for streams
/// that only the server's response names, and if a running program has stored the text again.
const ROUNDS_MAX: usize = 5;

/// Why the server has refused to redact the messages of each stream.
type Refusals = BTreeMap<StreamAddress, Failure>;

pub(crate) fn run(args: &Args) -> Outcome {
    // A fork can be in a bucket although the URL ends in `/v1/stream`, so all names are absolute.
    let (mut server, url) = (args.server.clone(), &args.server.url);
    server.url = server.url.with_buckets();
    let client = Client::new(&server)?;
    let scope = match (&args.name, &args.prefix[..]) {
        (Name::Stream(stream), []) => Scope::of_stream(address_of(&stream.path_at(url, None))?),
        (Name::Stream(_), _) => return Err(prefix_needs_bucket()),
        (Name::Namespace(_), []) => {
            let what = "expected BUCKET/STREAM, or a bucket with --prefix";
            return Err(Failure::new(Exit::Usage, what));
        }
        (Name::Namespace(namespace), prefixes) => {
            let select = |prefix: &String| Selection::new(namespace, Some(prefix), url);
            Scope::of_selections(prefixes.iter().map(select).collect())
        }
    };
    let text = Text::read(&args.text_file)?;
    let answers = scope.named().and_then(|stream| TextStreams::of_chat(&client, stream));
    if let Some(answers) = answers {
        say(text.hide(&answers.not_redacted()));
    }
    redact(&client, scope, &text, args.yes).map_err(|failure| text.hide_in(failure))
}

fn redact(client: &Client, mut scope: Scope, text: &Text, yes: bool) -> Outcome {
    let mut findings = scope.search(client, text)?;
    if findings.is_empty() {
        let what = format!("found no match in {}", streams(scope.searched_count()));
        return Err(Failure::new(Exit::NotFound, what).hint(text.hint_without_match()));
    }
    for finding in &findings {
        say(text.hide(&finding.to_string()));
    }
    if findings.iter().any(|it| it.can_clean_messages() || it.can_clean_attributes()) {
        let question = "overwrite the text there, and in the streams that share these messages?";
        confirm::require(question, yes)?;
    }
    let mut refusals = Refusals::new();
    for _ in 0..ROUNDS_MAX {
        if !clean_all(client, &mut scope, text, &findings, &mut refusals).map_err(unfinished)? {
            break;
        }
        findings = scope.search(client, text).map_err(unfinished)?;
    }
    if !findings.is_empty() {
        return Err(still_there(&findings, refusals));
    }
    say(format_args!("a last search of {} has found no match", streams(scope.searched_count())));
    say("the old bytes are still stored; `headwater purge` erases them now");
    Ok(())
}

/// Returns whether there was anything to try. A refusal does not keep the text in other streams.
fn clean_all(
    client: &Client,
    scope: &mut Scope,
    text: &Text,
    findings: &[Finding],
    refusals: &mut Refusals,
) -> Result<bool, Failure> {
    let mut has_tried = false;
    for finding in findings {
        let stream = &finding.stream;
        if finding.can_clean_messages() && !refusals.contains_key(stream) {
            has_tried = true;
            match clean::messages(client, finding, text)? {
                Attempt::Done(changed) => {
                    for stream in changed {
                        if scope.add_redacted(&stream) {
                            say(text.hide(&format!("redacted {}", stream.printable())));
                        }
                    }
                }
                Attempt::Refused(failure) => {
                    refusals.insert(stream.clone(), failure);
                }
            }
        }
        if finding.can_clean_attributes() {
            has_tried = true;
            if clean::attributes(client, stream, text)? {
                say(text.hide(&format!("changed the attributes of {}", stream.printable())));
            }
        }
    }
    Ok(has_tried)
}

/// After the first match, the exit code 3 would tell a script that there was nothing to do.
fn unfinished(failure: Failure) -> Failure {
    let failure = if failure.is_missing() { failure.exit(Exit::Failed) } else { failure };
    failure.within("the text may still be stored".to_owned())
}

fn still_there(findings: &[Finding], mut refusals: Refusals) -> Failure {
    let mut exit = Exit::Failed;
    let mut causes = Vec::new();
    for finding in findings {
        let refusal = refusals.remove(&finding.stream);
        if refusal.as_ref().is_some_and(Failure::is_conflict) {
            exit = Exit::Conflict;
        }
        let reasons = refusal.map_or_else(|| finding.obstacles(), |it| vec![it.reason().into()]);
        let name = finding.stream.printable();
        causes.extend(reasons.iter().map(|reason| format!("{name}: {reason}")));
    }
    Failure::new(exit, format!("the text is still in {}", streams(findings.len())))
        .causes(causes)
        .hint(
            "the manual's page \"Deletion and erasure\" lists the remedies, such as the recipe \
             \"Discard the history\" for a snapshot",
        )
}

fn streams(count: usize) -> String {
    format!("{count} {}", if count == 1 { "stream" } else { "streams" })
}
