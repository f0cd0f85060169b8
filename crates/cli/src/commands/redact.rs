//! `headwater redact`: overwrites a text wherever some streams have it.
//!
//! `text` reads the text, and `search` finds it in bytes. `reader` searches one stream, `finding`
//! judges the result, and `scope` searches all streams. `clean` removes what they have found, and
//! `chats` waits for the answers that can repeat it.

mod chats;
mod clean;
mod finding;
mod reader;
mod scope;
mod search;
mod text;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;

use self::chats::Wait;
use self::clean::Attempt;
use self::finding::{Fault, Finding, Remedy};
use self::scope::{Scope, Survey};
use self::text::Text;
use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::selection::{Name, Selection, address_of, prefix_needs_bucket};
use crate::client::server_args::ServerArgs;
use crate::confirm;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::say;

/// Overwrite a secret with x in a stream, and keep the stream.
///
/// Searches the messages, the snapshot and the attributes of the stream and of its forks, and the
/// answers of a chat. Also finds a text that is split over messages, or escaped for JSON or URLs.
/// It does not find reworded copies, or those in Base64. The text is never printed or sent.
///
/// Lists the streams that have the text, and asks for confirmation. A redaction cannot be undone.
/// It also changes the streams that share the messages, and empties the snapshots that cover them.
/// Needs the scope *:admin.
///
/// Exits with 0 only if a last search finds neither the text nor half of it in any stream, and with
/// 3 if there was nothing to overwrite. It fails for binary content, such as a shared document,
/// which it cannot search. Afterwards, `headwater purge` erases the old bytes.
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

    /// Also overwrite each part of the text that has 12 bytes or more. A part can be harmless, such
    /// as the public prefix of a key.
    #[arg(long)]
    parts: bool,

    /// Do not ask for confirmation. Without it, a script only gets the list of streams.
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater redact demo/hello --text-file secret.txt
  headwater redact demo/chat-7 --text-file secret.txt --yes
  headwater redact demo --prefix run-7. --text-file key.pem --parts";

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
    let text = Text::read(&args.text_file, args.parts)?;
    redact(&client, scope, &text, args.yes).map_err(|failure| text.hide_in(failure))
}

fn redact(client: &Client, mut scope: Scope, text: &Text, yes: bool) -> Outcome {
    let mut survey = scope.search(client, text)?;
    let (mut refusals, mut wait, mut rounds) = (Refusals::new(), Wait::default(), 0);
    loop {
        let can_clean = |it: &Finding| can_redact(it, &refusals) || it.can_clean_attributes();
        if rounds < ROUNDS_MAX && survey.findings.iter().any(can_clean) {
            if rounds == 0 {
                list_and_ask(&survey.findings, text, yes)?;
            }
            rounds += 1;
            clean_all(client, &mut scope, text, &survey.findings, &mut refusals)
                .map_err(unfinished)?;
        } else if !wait.until_closed(client, &survey.running_answers, text).map_err(unfinished)? {
            break;
        }
        survey = scope.search(client, text).map_err(unfinished)?;
    }
    for parts in survey.findings.iter().filter_map(Finding::harmless_parts) {
        say(text.hide(&parts));
    }
    check_gone(&survey, refusals)?;
    let searched = streams(scope.searched_count());
    if rounds == 0 {
        let what = format!("found no match in {searched}");
        return Err(Failure::new(Exit::NotFound, what).hint(text.hint_without_match()));
    }
    say(format_args!("a last search of {searched} has found no match"));
    say("the old bytes are still stored; `headwater purge` erases them now");
    Ok(())
}

fn can_redact(finding: &Finding, refusals: &Refusals) -> bool {
    !finding.ranges().is_empty() && !refusals.contains_key(&finding.stream)
}

fn list_and_ask(findings: &[Finding], text: &Text, yes: bool) -> Outcome {
    for line in findings.iter().flat_map(Finding::listing) {
        say(text.hide(&line));
    }
    let what = if text.includes_parts() { "the text and its parts" } else { "the text" };
    let question = format!("overwrite {what} there, and in the streams that share these messages?");
    confirm::require(&question, yes)
}

/// A refusal does not keep the text in other streams.
fn clean_all(
    client: &Client,
    scope: &mut Scope,
    text: &Text,
    findings: &[Finding],
    refusals: &mut Refusals,
) -> Outcome {
    for finding in findings {
        let stream = &finding.stream;
        if can_redact(finding, refusals) {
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
        if finding.can_clean_attributes() && clean::attributes(client, stream, text)? {
            say(text.hide(&format!("changed the attributes of {}", stream.printable())));
        }
    }
    Ok(())
}

/// After the first match, the exit code 3 would tell a script that there was nothing to do.
fn unfinished(failure: Failure) -> Failure {
    let failure = if failure.is_missing() { failure.exit(Exit::Failed) } else { failure };
    failure.within("the text may still be stored".to_owned())
}

/// Fails with each reason why a reader may still get the text.
fn check_gone(survey: &Survey, mut refusals: Refusals) -> Outcome {
    let mut exit = Exit::Failed;
    let mut faults = Vec::new();
    for finding in &survey.findings {
        let refusal = refusals.remove(&finding.stream).filter(|_| !finding.ranges().is_empty());
        if refusal.as_ref().is_some_and(Failure::is_conflict) {
            exit = Exit::Conflict;
        }
        let found = finding.faults(refusal.as_ref().map(Failure::reason));
        faults.extend(found.into_iter().map(|fault| (&finding.stream, fault)));
    }
    faults.extend(survey.running_answers.iter().map(|answer| (answer, Fault::running_answer())));
    if faults.is_empty() {
        return Ok(());
    }
    let count = faults.iter().map(|(stream, _)| stream).collect::<BTreeSet<_>>().len();
    let certain = survey.findings.iter().filter(|finding| finding.has_text()).count();
    let what = if count == certain {
        format!("the text is still in {}", streams(count))
    } else {
        format!("the text may still be readable in {}", streams(count))
    };
    let causes = faults.iter().map(|(stream, it)| format!("{}: {}", stream.printable(), it.reason));
    let remedies: BTreeSet<_> = faults.iter().map(|(_, fault)| fault.remedy).collect();
    let hints: Vec<_> = remedies.into_iter().map(Remedy::hint).collect();
    Err(Failure::new(exit, what).causes(causes).hint(hints.join("; ")))
}

fn streams(count: usize) -> String {
    format!("{count} {}", if count == 1 { "stream" } else { "streams" })
}
