//! Finds the streams that only the target has, such as copies of deleted ones.
//!
//! Both listings are sorted by name, so one page of each is in memory at a time.

use std::collections::VecDeque;

use headwater_contract::member;

use crate::address::{BaseUrl, StreamAddress};
use crate::client::Client;
use crate::client::selection::{Namespace, Selection};
use crate::copy::differences::{Difference, Summary};
use crate::failure::{Failure, unless_missing};
use crate::output::screen::say;

/// The listing of the target.
pub(super) struct OtherStreams<'a> {
    client: &'a Client,
    namespace: &'a Namespace,
    selection: Selection,
    /// The length of the folder that stands for a bucket under `/v1/stream`.
    folder_len: usize,
    /// Listed streams that sort after all streams of the source so far.
    listed: VecDeque<StreamAddress>,
    next: NextPage,
}

enum NextPage {
    First,
    After(String),
    None,
}

impl<'a> OtherStreams<'a> {
    pub(super) fn new(
        client: &'a Client,
        url: &BaseUrl,
        namespace: &'a Namespace,
        prefix: Option<&str>,
    ) -> Self {
        let is_folder = url.is_of_base() && *namespace != Namespace::Base;
        Self {
            client,
            namespace,
            selection: Selection::new(namespace, prefix, url),
            folder_len: if is_folder { format!("{namespace}/").len() } else { 0 },
            listed: VecDeque::new(),
            next: NextPage::First,
        }
    }

    /// Notes the other streams up to the end of `copied`, the next page of the source.
    pub(super) fn note_up_to(&mut self, copied: &[StreamAddress], summary: &mut Summary) {
        let names: Vec<String> = copied.iter().map(StreamAddress::relative_name).collect();
        let Some(last) = names.last() else { return };
        while let Some((stream, name)) = self.pop() {
            if name > *last {
                self.listed.push_front(stream);
                break;
            }
            if names.binary_search(&name).is_err() {
                summary.add_one(&stream, Difference::NotInSource);
            }
        }
    }

    /// Notes the streams that sort after all streams of the source.
    pub(super) fn note_rest(mut self, summary: &mut Summary) {
        while let Some((stream, _)) = self.pop() {
            summary.add_one(&stream, Difference::NotInSource);
        }
    }

    /// The next stream of the target, and the name that it would have on the source.
    fn pop(&mut self) -> Option<(StreamAddress, String)> {
        while self.listed.is_empty() && !matches!(self.next, NextPage::None) {
            if let Err(failure) = unless_missing(self.list_page()) {
                let namespace = self.namespace;
                let why = failure.reason();
                say(format_args!("cannot look for other streams in {namespace}: {why}"));
            }
        }
        let stream = self.listed.pop_front()?;
        let name = stream.relative_name().get(self.folder_len..).unwrap_or_default().to_owned();
        Some((stream, name))
    }

    /// After a failure, there is no next page.
    fn list_page(&mut self) -> Result<(), Failure> {
        let after = match std::mem::replace(&mut self.next, NextPage::None) {
            NextPage::After(cursor) => Some(cursor),
            NextPage::First | NextPage::None => None,
        };
        let call = self.selection.listing(self.client).query_if("after", after.as_deref());
        let page = call.send_with_retries()?.json()?;
        self.listed = self.selection.streams_of(&page)?.into();
        let cursor =
            page[member!(Page.next_cursor)].as_str().filter(|it| after.as_deref() != Some(it));
        self.next = cursor.map_or(NextPage::None, |cursor| NextPage::After(cursor.to_owned()));
        Ok(())
    }
}
