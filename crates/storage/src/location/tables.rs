//! Reads the tables of log files and segments, through their cache.

use std::sync::Arc;

use headwater_core::ids::StreamId;
use headwater_format::error::Result;
use headwater_format::footer::Table;
use headwater_format::log_file::FileNo;
use headwater_format::segment::{self, Directory, Page, RunEntry, SegmentNo};

use super::{Blocking, CacheKey, Cached, HandleKey, Key, Location};

impl Location {
    /// The run of `stream` in segment `no` that replaces log file `file_no`. Of several, it is the
    /// last one that starts at or before `key`, or else the first one.
    pub(super) fn run(
        &self,
        no: SegmentNo,
        stream: StreamId,
        file_no: FileNo,
        key: Key,
        blocking: Blocking,
    ) -> Result<Option<RunEntry>> {
        let directory = self.directory(no, blocking)?;
        let Some(last_page) = directory.page_of(stream, file_no) else { return Ok(None) };
        for number in (0..=last_page).rev() {
            let page = self.page(no, &directory, number, blocking)?;
            for run in segment::up_to(&page, stream, file_no).iter().rev() {
                if run.stream != stream || run.files[1] < file_no {
                    return Ok(None);
                }
                if key.is_from_start_of(&run.span) || !run.follows_gap() {
                    return Ok(Some(*run));
                }
            }
        }
        Ok(None)
    }

    /// The last run of `stream` in segment `no` for log file `file_no` or an earlier one.
    pub(super) fn last_run(
        &self,
        no: SegmentNo,
        stream: StreamId,
        file_no: FileNo,
        blocking: Blocking,
    ) -> Result<Option<RunEntry>> {
        let directory = self.directory(no, blocking)?;
        let Some(number) = directory.page_of(stream, file_no) else { return Ok(None) };
        let page = self.page(no, &directory, number, blocking)?;
        Ok(segment::last_up_to(&page, stream, file_no).copied())
    }

    fn page(
        &self,
        no: SegmentNo,
        directory: &Directory,
        number: usize,
        blocking: Blocking,
    ) -> Result<Page> {
        let key = CacheKey::Page(no, number);
        if let Some(Cached::Page(page)) = self.cached(key) {
            return Ok(page);
        }
        let file = self.index_handle(HandleKey::Segment(no), blocking)?;
        let page = directory.load_page(number, &*file)?;
        self.keep(key, Cached::Page(Arc::clone(&page)), size_of_val(&*page) as u64);
        Ok(page)
    }

    /// The table in the footer of a file.
    pub(crate) fn table(&self, no: FileNo, blocking: Blocking) -> Result<Arc<Table>> {
        if let Some(Cached::Table(table)) = self.cached(CacheKey::Table(no)) {
            return Ok(table);
        }
        blocking.check()?;
        let table = Arc::new(Table::load(no, &*self.handle(HandleKey::Log(no), blocking)?)?);
        self.keep(CacheKey::Table(no), Cached::Table(Arc::clone(&table)), table.weight());
        Ok(table)
    }

    /// The directory of a segment: the first run of each page.
    pub(crate) fn directory(&self, no: SegmentNo, blocking: Blocking) -> Result<Arc<Directory>> {
        let key = CacheKey::Directory(no);
        if let Some(Cached::Directory(directory)) = self.cached(key) {
            return Ok(directory);
        }
        blocking.check()?;
        let directory =
            Arc::new(Directory::load(no, &*self.handle(HandleKey::Segment(no), blocking)?)?);
        self.keep(key, Cached::Directory(Arc::clone(&directory)), directory.weight());
        Ok(directory)
    }

    /// The same, but it does not go into the cache. A pass over all segments would fill that.
    pub(crate) fn directory_once(&self, no: SegmentNo) -> Result<Arc<Directory>> {
        if let Some(Cached::Directory(directory)) = self.cached(CacheKey::Directory(no)) {
            return Ok(directory);
        }
        Ok(Arc::new(Directory::load(no, &*self.segment_handle(no)?)?))
    }

    pub(super) fn cached(&self, key: CacheKey) -> Option<Cached> {
        self.footers.lock().get(key)
    }

    pub(super) fn keep(&self, key: CacheKey, value: Cached, weight: u64) {
        /// The approximate memory that a cached value uses besides its own bytes.
        const OVERHEAD_BYTES: u64 = 128;
        self.footers.lock().insert(key, value, weight + OVERHEAD_BYTES);
    }
}
