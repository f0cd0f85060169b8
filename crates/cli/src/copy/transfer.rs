//! Progress and results of a command that copies streams.

use std::sync::LazyLock;

use indicatif::{MultiProgress, ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::{Value, json};

use crate::address::StreamAddress;
use crate::copy::differences::{Copied, Summary};
use crate::failure::{Failure, Outcome, unless_broken_pipe};
use crate::output::screen::{Screen, say};
use crate::output::table::{Column, Table};
use crate::text::escape_bidi;

/// The progress bars of all streams that are being copied.
static BARS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// A bar moves in steps of this size.
const PROGRESS_STEP_BYTES: u64 = 16 << 10;

/// Prints a row for each copied stream, and counts the skipped ones.
pub(crate) struct Results {
    pub(crate) summary: Summary,
    table: Table,
    copied: u64,
    skipped: u64,
    first_failure: Option<Failure>,
}

impl Results {
    pub(crate) fn new(columns: &'static [Column], screen: Screen, json: bool) -> Self {
        Self {
            table: Table::new(columns, screen, json),
            summary: Summary::default(),
            copied: 0,
            skipped: 0,
            first_failure: None,
        }
    }

    /// Adds the result of `stream`. Returns only failures that would also hit the next streams.
    pub(crate) fn add(
        &mut self,
        stream: &StreamAddress,
        row: Result<Copied<Value>, Failure>,
    ) -> Outcome {
        match row {
            Ok(Copied { mut row, differences }) => {
                self.summary.add(stream, &differences);
                row["differences"] = json!(differences);
                self.copied += 1;
                unless_broken_pipe(BARS.suspend(|| self.table.print(&[row])))
            }
            Err(failure)
                if failure.is_missing() || failure.is_conflict() || failure.is_damage() =>
            {
                BARS.suspend(|| {
                    say(format_args!("skipped {}: {}", stream.printable(), failure.reason()));
                });
                self.skipped += 1;
                self.first_failure.get_or_insert(failure);
                Ok(())
            }
            Err(failure) => Err(failure),
        }
    }

    /// Prints the differences. Fails like `outcome`, or else like the first skipped stream.
    pub(crate) fn finish(self, outcome: Outcome) -> Outcome {
        self.summary.print();
        outcome?;
        match (self.first_failure, self.copied + self.skipped) {
            (None, 0) => {
                say("there are no such streams");
                Ok(())
            }
            (None, _) => Ok(()),
            (Some(failure), 1) => Err(failure),
            (Some(failure), all) => {
                Err(failure.within(format!("{} of {all} streams were skipped", self.skipped)))
            }
        }
    }
}

/// A progress bar on stderr, if that is a terminal. Dropping it removes it.
pub(crate) struct Progress {
    bar: Option<ProgressBar>,
    bytes: u64,
}

impl Progress {
    /// Counts further bytes. The bar reads the clock, so it does not hear of each small message.
    pub(crate) fn add(&mut self, bytes: u64) {
        let is_first = self.bytes == 0;
        self.bytes += bytes;
        if let Some(bar) = &self.bar
            && (is_first || self.bytes % PROGRESS_STEP_BYTES < bytes)
        {
            bar.set_position(self.bytes);
        }
    }
}

/// The progress of `len` bytes.
pub(crate) fn progress(verb: &str, stream: &StreamAddress, len: Option<u64>) -> Progress {
    Progress { bar: (!BARS.is_hidden()).then(|| new_bar(verb, stream, len)), bytes: 0 }
}

fn new_bar(verb: &str, stream: &StreamAddress, len: Option<u64>) -> ProgressBar {
    let (bar, template) = match len {
        Some(len) => {
            (ProgressBar::new(len), "[{bar:20}] {bytes} of {total_bytes}, {eta} left: {wide_msg}")
        }
        None => (ProgressBar::no_length(), "{bytes}, {bytes_per_sec}: {wide_msg}"),
    };
    let style = ProgressStyle::with_template(template).expect("a template that is well formed");
    BARS.add(bar)
        .with_style(style.progress_chars("=> "))
        .with_message(format!("{verb} {}", escape_bidi(&stream.printable())))
        .with_finish(ProgressFinish::AndClear)
}
