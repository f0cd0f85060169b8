//! Merges several inputs: returns their runs stream by stream.

use std::sync::Arc;

use headwater_core::ids::StreamId;
use headwater_format::error::Result;
use headwater_format::footer::{StreamPart, Table};
use headwater_format::log_file::FileNo;
use headwater_format::segment::{Directory, Page};

use crate::location::{Blocking, FileRef, Location};

/// A contiguous part of a stream in one input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SourceRun {
    pub(crate) stream: StreamId,
    pub(crate) span: StreamPart,
    /// The first and the last log file that it replaces.
    pub(crate) files: [FileNo; 2],
    /// The file to read it from.
    pub(crate) source: FileRef,
}

/// The runs of one input, ordered by stream and log file.
pub(crate) struct Runs {
    source: FileRef,
    next: Option<SourceRun>,
    rest: RemainingRuns,
}

enum RemainingRuns {
    Log { table: Arc<Table>, at: usize },
    Segment { directory: Arc<Directory>, pages: usize, page: Page, at: usize },
}

impl Runs {
    /// Starts at the first run of an input.
    pub(crate) fn open(location: &Location, source: FileRef) -> Result<Self> {
        let rest = match source.segment {
            None => RemainingRuns::Log {
                table: location.table(source.file_no, Blocking::Allowed)?,
                at: 0,
            },
            Some(no) => {
                let directory = location.directory_once(no)?;
                RemainingRuns::Segment { directory, pages: 0, page: Arc::new([]), at: 0 }
            }
        };
        let mut runs = Self { source, next: None, rest };
        runs.advance(location)?;
        Ok(runs)
    }

    /// The input as a whole.
    pub(crate) fn source(&self) -> FileRef {
        self.source
    }

    /// The next run, without advancing.
    pub(crate) fn peek(&self) -> Option<&SourceRun> {
        self.next.as_ref()
    }

    /// Advances to the following run.
    pub(crate) fn advance(&mut self, location: &Location) -> Result<()> {
        let source = self.source;
        self.next = match &mut self.rest {
            RemainingRuns::Log { table, at } => table.streams.get(*at).map(|entry| {
                *at += 1;
                let files = [source.file_no; 2];
                SourceRun { stream: entry.stream, span: entry.span, files, source }
            }),
            RemainingRuns::Segment { directory, pages, page, at } => {
                if *at == page.len() && *pages < directory.pages() {
                    let no = source.segment.expect("only a segment has pages");
                    // Each page is read only once here, so it does not go into the cache for
                    // readers.
                    *page = directory.load_page(*pages, &*location.segment_handle(no)?)?;
                    (*pages, *at) = (*pages + 1, 0);
                }
                page.get(*at).map(|run| {
                    *at += 1;
                    let source = FileRef { file_no: run.files[1], ..source };
                    SourceRun { stream: run.stream, span: run.span, files: run.files, source }
                })
            }
        };
        Ok(())
    }
}

/// Takes the runs of the lowest stream from all inputs, oldest first. Empty at the end.
pub(crate) fn next_stream(sources: &mut [Runs], location: &Location) -> Result<Vec<SourceRun>> {
    let lowest = sources.iter().filter_map(|runs| Some(runs.peek()?.stream)).min();
    let Some(stream) = lowest else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    for runs in sources {
        while let Some(run) = runs.peek().filter(|run| run.stream == stream) {
            found.push(*run);
            runs.advance(location)?;
        }
    }
    found.sort_unstable_by_key(|run| (run.files, run.span.first));
    Ok(found)
}
