//! Reads a JSON stream of Headwater with the number and the time of each record.

use http::Method;

use super::page::{self, Each};
use super::resume::Resume;
use super::{StreamReader, length};
use crate::client::page::PAGE_BYTES;
use crate::failure::Failure;

impl StreamReader<'_> {
    /// Like [`Self::each_message`], but `each` gets an object with `record`, `time_ms` and `value`.
    /// Returns the offset at which it has stopped.
    pub(crate) fn each_record(&self, each: Each<'_>) -> Result<u64, Failure> {
        let mut resume = Resume::default();
        let mut offset = self.retained();
        while !self.reaches_tail(&format!("{offset:020}")) {
            offset = resume.read(each, |each| self.read_records(offset, each))?;
        }
        Ok(offset)
    }

    /// Reads one page, and returns its end.
    fn read_records(&self, offset: u64, each: Each<'_>) -> Result<u64, Failure> {
        let response = self
            .call(Method::GET, None)
            .query("offset", format!("{offset:020}"))
            .query("record_view", "envelope")
            .query("times", "true")
            .query("max_bytes", PAGE_BYTES)
            .send_with_retries()
            .map_err(|failure| self.stale_if_trimmed(failure))?;
        let number = |name| -> Result<u64, Failure> {
            response.promised(name)?.parse::<u64>().map_err(|why| response.protocol_error(why))
        };
        let end = number("stream-next-offset")?;
        let expected = number("stream-record-next")?.saturating_sub(number("stream-record-start")?);
        let mut received = 0;
        page::lines(response, &mut Vec::new(), &mut |record| {
            received += 1;
            each(record)
        })?;
        if received != expected || end <= offset {
            let why = format!("it has sent {received} of {expected} records at offset {offset}");
            return Err(length::incomplete(&why));
        }
        Ok(end)
    }
}
