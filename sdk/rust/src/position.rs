//! Where a reader of one stream is, and so what it requests next, also after a lost connection.

use std::time::Duration;

use http::HeaderMap;

use crate::response::header;
use crate::retry::FIRST_DELAY;

const OFFSET: &str = "offset";

/// Everything before it has been read.
#[derive(Debug, Clone)]
pub struct Position {
    parameter: &'static str,
    value: String,
    /// The server's, which is sent back so that no cache repeats a long-poll's response.
    cursor: Option<String>,
    waits: bool,
}

/// What the headers of a page say about its end.
#[derive(Debug, Clone)]
pub struct PageEnd {
    /// The offset after its messages.
    pub offset: String,
    /// Whether that is the present end of the stream.
    pub is_up_to_date: bool,
    /// Whether no more messages will come.
    pub is_closed: bool,
    /// The cursor that the next long-poll sends.
    pub cursor: Option<String>,
}

impl Position {
    /// A start that a query parameter names. Its request never waits: a repeated wait at `now`
    /// would skip messages.
    pub fn new(parameter: &'static str, value: String) -> Self {
        Self { parameter, value, cursor: None, waits: false }
    }

    /// A start at an offset.
    pub fn at(offset: &str) -> Self {
        Self::new(OFFSET, offset.to_owned())
    }

    /// For a reader that only long-polls from here on. The offset has to be one from the server.
    #[must_use]
    pub fn waiting(self) -> Self {
        Self { waits: true, ..self }
    }

    /// The query parameter that names the position, and its value.
    pub fn parameter(&self) -> (&'static str, &str) {
        (self.parameter, &self.value)
    }

    /// `None` at a start of another kind.
    pub fn offset(&self) -> Option<&str> {
        (self.parameter == OFFSET).then_some(&self.value)
    }

    /// Whether the next request is a long-poll, as it is once the reader is up to date.
    pub fn waits(&self) -> bool {
        self.waits
    }

    /// The query of the next request.
    pub fn query(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let cursor = self.cursor.as_deref().map(|cursor| ("cursor", cursor));
        let long_poll = [("live", "long-poll")].into_iter().chain(cursor);
        [self.parameter()].into_iter().chain(long_poll.filter(|_| self.waits))
    }

    /// The least time from the request of a page to the next one, if there is one. A server that is
    /// stopping ends each long-poll at once.
    pub fn interval_after(&self, end: &PageEnd) -> Option<Duration> {
        let was_in_vain = self.waits && self.offset() == Some(&end.offset) && !end.is_closed;
        was_in_vain.then_some(FIRST_DELAY)
    }
}

impl From<PageEnd> for Position {
    /// The position behind a page that has arrived whole.
    fn from(PageEnd { offset, is_up_to_date, cursor, .. }: PageEnd) -> Self {
        Self { parameter: OFFSET, value: offset, cursor, waits: is_up_to_date }
    }
}

impl PageEnd {
    /// The end of a page that has these headers, and whose next offset is `offset`.
    pub fn new(offset: String, headers: &HeaderMap) -> Self {
        let flag =
            |name| headers.get(name).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"true"));
        Self {
            offset,
            is_up_to_date: flag("stream-up-to-date"),
            is_closed: flag("stream-closed"),
            cursor: header(headers, "stream-cursor"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(offset: &str, headers: &[(&'static str, &str)]) -> PageEnd {
        let headers = headers.iter().map(|(name, it)| (name.parse().unwrap(), it.parse().unwrap()));
        PageEnd::new(offset.to_owned(), &headers.collect())
    }

    fn query(position: impl Into<Position>) -> Vec<String> {
        position.into().query().map(|(name, value)| format!("{name}={value}")).collect()
    }

    #[test]
    fn a_reader_waits_only_after_a_page_that_is_up_to_date() {
        assert_eq!(query(Position::at("now")), ["offset=now"]);
        let first = end("5", &[("stream-up-to-date", "true")]);
        assert_eq!(query(first), ["offset=5", "live=long-poll"]);
        let polled = end("7", &[("stream-up-to-date", "TRUE"), ("stream-cursor", "1")]);
        assert_eq!(query(polled), ["offset=7", "live=long-poll", "cursor=1"]);
        let behind = end("9", &[("stream-up-to-date", "false"), ("stream-cursor", "2")]);
        assert_eq!(query(behind), ["offset=9"]);
    }

    #[test]
    fn only_a_long_poll_without_news_delays_the_next_request() {
        let (waiting, closed) =
            (Position::at("5").waiting(), end("5", &[("stream-closed", "true")]));
        assert_eq!(waiting.interval_after(&end("5", &[])), Some(FIRST_DELAY));
        assert_eq!(waiting.interval_after(&end("6", &[])), None);
        assert_eq!(waiting.interval_after(&closed), None);
        assert_eq!(Position::at("5").interval_after(&end("5", &[])), None);
    }
}
