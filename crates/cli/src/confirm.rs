//! Asks for confirmation before data are deleted, skipped or replayed. Scripts are not asked, since
//! their stdin is no terminal.

use std::io::{self, IsTerminal as _, Write as _};

use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::incarnation::{self, Pin};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::escape_message;

/// Like [`ask`], and pins the stream first, so that the answer applies to no later one of its name.
pub(crate) fn ask_about(
    client: &Client,
    stream: &StreamAddress,
    pin: &Pin,
    question: &str,
    yes: bool,
) -> Outcome {
    if !is_needed(yes) {
        return Ok(());
    }
    let head = || client.head(stream, None, pin, &format!("look at {stream}"));
    let before = match head() {
        Err(failure) if failure.is_conflict() || failure.is_transient() => return Err(failure),
        // The credential may allow the change, but no reads.
        before => before.ok(),
    };
    ask(question, yes)?;
    match (before, head()) {
        (Some(before), now) => now?.check_reaches(before.promised("stream-next-offset")?),
        (None, Ok(_)) => Err(incarnation::replaced(&format!("cannot change {stream}"))),
        (None, Err(_)) => Ok(()),
    }
}

fn is_needed(yes: bool) -> bool {
    !yes && io::stdin().is_terminal()
}

/// Like [`ask`], but a script needs `--yes`. This is for a change whose extent the command line
/// does not show.
pub(crate) fn require(question: &str, yes: bool) -> Outcome {
    if !yes && !io::stdin().is_terminal() {
        return Err(Failure::new(Exit::Usage, "not confirmed; nothing was changed")
            .hint("stdin is not a terminal, so confirm with --yes"));
    }
    ask(question, yes)
}

/// Asks `question` if stdin is a terminal. Any answer other than yes is a failure.
pub(crate) fn ask(question: &str, yes: bool) -> Outcome {
    if !is_needed(yes) {
        return Ok(());
    }
    let unasked =
        |error: io::Error| Failure::because(Exit::Failed, "cannot ask for confirmation", &error);
    let mut stderr = io::stderr();
    write!(stderr, "{} [y/N] ", escape_message(question))
        .and_then(|()| stderr.flush())
        .map_err(unasked)?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(unasked)?;
    if ["y", "yes"].contains(&answer.trim().to_ascii_lowercase().as_str()) {
        Ok(())
    } else {
        Err(Failure::new(Exit::Failed, "not confirmed; nothing was changed"))
    }
}
