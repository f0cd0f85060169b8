//! `headwater go-live`: lets a server start normally on a restored data directory.

use std::path::{Path, PathBuf};

use headwater_offline_commands as offline;

use crate::failure::Outcome;
use crate::failure::hint::shell;
use crate::output::screen::say;

/// Let a server start without --paused on a restored data directory.
///
/// A backup cannot know what happened after it. So before you run this command, start the directory
/// with --paused, revoke the API keys and remove the members that the restore has brought back, and
/// check its subscriptions, retention rules and expiries. Then stop that server.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  headwater go-live /var/lib/headwater")]
pub(crate) struct Args {
    /// The data directory, which no server may be using.
    dir: PathBuf,
}

pub(crate) fn run(args: &Args) -> Outcome {
    let state = if offline::go_live(&args.dir)? { "is live now" } else { "is already live" };
    say(format_args!("{} {state}: start the server without --paused", args.dir.display()));
    Ok(())
}

/// The commands that lead from a restored directory to a live one.
pub(super) fn next_steps(dir: &Path) -> String {
    let dir = shell(&dir.to_string_lossy());
    format!(
        "check the data, and revoke keys and remove members again, before you go live:
  headwater key create --data-dir {dir} --scope '*:admin'    # unless you have a root key
  headwater serve --paused --data-dir {dir}                  # with your usual settings
  headwater go-live {dir}                                    # after you have stopped that server"
    )
}
