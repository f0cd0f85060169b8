//! Counts the results of requests.

use std::cell::RefCell;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use crate::failure::{Exit, Failure};
use crate::latency::Latency;
use crate::report::Report;
use crate::wire::Head;

/// Latencies of successful requests, number of failures, and the first failure.
#[derive(Debug, Default)]
pub(crate) struct RequestCounts {
    pub(crate) latency: Latency,
    /// Total length of response bodies.
    pub(crate) bytes: u64,
    pub(crate) failed: u64,
    first_failure: Option<String>,
    first_status: Option<u16>,
}

/// All workers of a phase share one tally on one thread.
pub(crate) type SharedTally = Rc<RefCell<RequestCounts>>;

impl RequestCounts {
    /// Number of successful requests.
    pub(crate) fn done(&self) -> u64 {
        self.latency.count()
    }

    pub(crate) fn succeeded(&mut self, took: Duration, bytes: u64) {
        self.latency.record(took);
        self.bytes += bytes;
    }

    /// Counts a response, with its latency if it is a success.
    pub(crate) fn answered(&mut self, head: &Head, took: Duration, bytes: u64) {
        if head.is_success() {
            self.succeeded(took, bytes);
        } else {
            self.unexpected(head);
        }
    }

    pub(crate) fn unexpected(&mut self, head: &Head) {
        self.first_status.get_or_insert(head.status);
        self.failed(head.unexpected());
    }

    pub(crate) fn refused(&mut self, status: u16) {
        self.first_status.get_or_insert(status);
        self.failed(format_args!("the server answered {status}"));
    }

    pub(crate) fn failed(&mut self, why: impl Display) {
        self.failed += 1;
        self.first_failure.get_or_insert_with(|| why.to_string());
    }

    pub(crate) fn add_to(&self, report: &mut Report) {
        report.add("failed", self.failed);
        report.add("first_failure", self.first_failure.clone());
    }

    /// An error if any request failed, for preparation.
    pub(crate) fn all_succeeded(&self, what: &str) -> Result<(), Failure> {
        if self.failed == 0 { Ok(()) } else { Err(self.failure(what)) }
    }

    /// An error if all requests failed, for measured phases.
    pub(crate) fn any_succeeded(&self, what: &str) -> Result<(), Failure> {
        if self.failed == 0 || self.done() > 0 { Ok(()) } else { Err(self.failure(what)) }
    }

    fn failure(&self, what: &str) -> Failure {
        let why = self.first_failure.as_deref().unwrap_or("no response");
        let of = self.failed + self.done();
        let text = format!("cannot {what}: {why} ({} of {of} requests failed)", self.failed);
        let exit = match self.first_status {
            Some(404 | 410) => Exit::NotFound,
            Some(401 | 403) => Exit::Auth,
            Some(409 | 412) => Exit::Conflict,
            Some(429 | 502..=504 | 507) | None => Exit::Unavailable,
            Some(_) => Exit::Failed,
        };
        let hint = match self.first_status {
            Some(200..=399) => Some("set --url to an address that leads directly to the server"),
            Some(404) => Some("create the bucket in --url, or set another --url"),
            Some(401 | 403) => Some("set --auth or STREAM_AUTH"),
            Some(_) | None => None,
        };
        Failure::new(exit, text).hint(hint.map(str::to_owned))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failed_request_fails_all_succeeded_but_not_any_succeeded() {
        let tally = SharedTally::default();
        let mut tally = tally.borrow_mut();
        tally.refused(404);
        tally.failed("broken pipe");
        assert!(tally.any_succeeded("append").is_err());
        tally.succeeded(Duration::from_millis(1), 7);
        assert!(tally.any_succeeded("append").is_ok());
        let failure = format!("{:?}", tally.all_succeeded("append").expect_err("two have failed"));
        assert!(failure.contains("the server answered 404 (2 of 3 requests failed)"), "{failure}");
        assert!(failure.contains("create the bucket"), "{failure}");
    }
}
