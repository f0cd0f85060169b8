//! Reads the paginated listings of the server.

use serde_json::Value;
use ureq::http::Method;

use crate::address::StreamAddress;
use crate::client::{Client, Payload, retry};
use crate::failure::Outcome;
use crate::failure::hint::Subject;
use crate::output::screen::Screen;
use crate::output::table::{Column, Table};

/// A listing: its path and columns.
pub(crate) struct Listing<'a> {
    /// The path of the pages.
    pub(crate) path: String,
    /// JSON member of a page that contains its entries.
    pub(crate) entries: &'static str,
    /// The columns, in this order.
    pub(crate) columns: &'static [Column],
    pub(crate) prefix: Option<&'a str>,
    pub(crate) subject: Subject,
    /// Completes "cannot …".
    pub(crate) what: String,
}

impl Listing<'_> {
    /// The listing at `{stream}/{resource}`, whose entries have the name of the resource.
    pub(crate) fn of_stream(
        client: &Client,
        stream: &StreamAddress,
        resource: &'static str,
        columns: &'static [Column],
    ) -> Self {
        Self {
            path: stream.path_at(&client.base, stream.sub_path(resource)),
            entries: resource,
            columns,
            prefix: None,
            subject: Subject::stream(stream, client.bucket(stream)),
            what: format!("list the {resource} of {stream}"),
        }
    }

    /// Prints each page as it arrives.
    pub(crate) fn print(&self, client: &Client, screen: Screen, json: bool) -> Outcome {
        let mut table = Table::new(self.columns, screen, json);
        self.each_page(client, |entries| table.print(entries))
    }

    /// Calls `each` with the entries of each page.
    pub(crate) fn each_page(
        &self,
        client: &Client,
        mut each: impl FnMut(&[Value]) -> Outcome,
    ) -> Outcome {
        self.each_response(client, |_, entries| each(entries))
    }

    /// Calls `each` with each page and its entries.
    pub(crate) fn each_response(
        &self,
        client: &Client,
        mut each: impl FnMut(&Value, &[Value]) -> Outcome,
    ) -> Outcome {
        let mut after: Option<String> = None;
        loop {
            let answer = retry::while_rate_limited(|| {
                client
                    .call(Method::GET, self.path.clone(), self.subject.clone(), &self.what)
                    .query_if("prefix", self.prefix)
                    .query_if("after", after.as_deref())
                    .send(Payload::none())
            })?;
            let mut page = answer.into_json()?;
            each(&page, page[self.entries].as_array().map_or(&[], Vec::as_slice))?;
            match page["next_cursor"].take() {
                // A server that repeats a cursor would cause an endless loop.
                Value::String(next) if after.as_ref() != Some(&next) => after = Some(next),
                _ => return Ok(()),
            }
        }
    }
}
