//! The streams that the command searches: the selected ones, the answers of selected chats, and the
//! streams that share their messages.

use std::collections::BTreeSet;

use headwater_contract::member;
use http::Method;

use super::chats::{Answers, Chats};
use super::finding::Finding;
use super::reader::is_gone;
use super::text::Text;
use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::incarnation::Pin;
use crate::client::selection::{Selection, address_of};
use crate::failure::{Failure, Outcome};
use crate::parallel;

/// So many streams are searched at a time. Each holds two pages or its snapshot in memory.
const STREAMS_AT_ONCE_MAX: usize = 8;

/// What to search. Each search lists the streams anew, since programs go on creating them.
#[derive(Default)]
pub(super) struct Scope {
    named: Option<StreamAddress>,
    selections: Vec<Selection>,
    /// The streams that the responses to redactions have named.
    redacted: BTreeSet<StreamAddress>,
    searched_count: usize,
}

/// The result of one search of all streams.
pub(super) struct Survey {
    /// The streams that have the text or a part of it, or that cannot be searched.
    pub(super) findings: Vec<Finding>,
    /// The answers of redacted chats that were open when their search began.
    pub(super) running_answers: Vec<StreamAddress>,
}

/// One search of all streams.
struct Pass<'a> {
    client: &'a Client,
    text: &'a Text,
    seen: BTreeSet<StreamAddress>,
    searched_count: usize,
    findings: Vec<Finding>,
    chats: Chats,
}

impl Scope {
    pub(super) fn of_stream(stream: StreamAddress) -> Self {
        Self { named: Some(stream), ..Self::default() }
    }

    pub(super) fn of_selections(selections: Vec<Selection>) -> Self {
        Self { selections, ..Self::default() }
    }

    /// Returns false if it was added before.
    pub(super) fn add_redacted(&mut self, stream: &StreamAddress) -> bool {
        self.redacted.insert(stream.clone())
    }

    /// The number of streams that the last search has read.
    pub(super) fn searched_count(&self) -> usize {
        self.searched_count
    }

    /// All streams are searched before any is redacted: if a fork has inherited the beginning of a
    /// match, nothing would find the rest afterwards.
    pub(super) fn search(&mut self, client: &Client, text: &Text) -> Result<Survey, Failure> {
        let (seen, findings, chats) = Default::default();
        let mut pass = Pass { client, text, seen, searched_count: 0, findings, chats };
        pass.search(self.named.iter().chain(&self.redacted).cloned().collect())?;
        let mut answers = Answers::default();
        answers.add_chats(client, self.named.as_slice());
        for selection in &self.selections {
            selection.each_page(client, |streams| {
                answers.add_chats(client, streams);
                pass.search(streams.to_vec())
            })?;
        }
        answers.each_page(client, |streams| pass.search(streams))?;
        let is_first = self.searched_count == 0;
        if let Some(stream) = self.named.as_ref().filter(|_| is_first && pass.searched_count == 0) {
            // The server says why the stream is missing.
            client.head(stream, None, &Pin::default(), &format!("search {stream}"))?;
        }
        self.searched_count = pass.searched_count;
        pass.findings.sort_by(|a, b| a.stream.cmp(&b.stream));
        Ok(Survey { findings: pass.findings, running_answers: pass.chats.running_answers(client)? })
    }
}

impl Pass<'_> {
    /// Searches `streams`, their forks, and the sources from which they have inherited the text.
    fn search(&mut self, mut streams: Vec<StreamAddress>) -> Outcome {
        let (client, text) = (self.client, self.text);
        while !streams.is_empty() {
            let mut new = std::mem::take(&mut streams);
            new.retain(|stream| self.seen.insert(stream.clone()));
            let search = |stream: &StreamAddress| {
                let finding = Finding::of(client, stream, text)?;
                Ok((relatives(client, stream, finding.as_ref())?, finding))
            };
            parallel::in_order(
                &new,
                STREAMS_AT_ONCE_MAX,
                search,
                |_, result: Result<_, Failure>| {
                    let (relatives, finding) = result?;
                    streams.extend(relatives);
                    if let Some(finding) = finding {
                        self.searched_count += 1;
                        self.chats.add(client, &finding);
                        self.findings.extend(Some(finding).filter(|it| !it.is_clean()));
                    }
                    Ok(())
                },
            )?;
        }
        Ok(())
    }
}

/// A deleted stream has no finding, but its forks still have its messages.
fn relatives(
    client: &Client,
    stream: &StreamAddress,
    finding: Option<&Finding>,
) -> Result<Vec<StreamAddress>, Failure> {
    let mut paths: Vec<String> =
        finding.and_then(|it| it.source_path.clone()).into_iter().collect();
    if finding.is_none_or(|finding| finding.has_forks) {
        let what = format!("list the forks of {stream}");
        let call = client.stream_call(Method::GET, stream, Some("forks"), what);
        let listed = call.each_page(member!(ForkListing.forks), |forks| {
            let named = forks.iter().map(|fork| fork[member!(Fork.path)].as_str());
            paths.extend(named.map(|path| path.unwrap_or_default().to_owned()));
            Ok(())
        });
        if let Some(failure) = listed.err().filter(|failure| !is_gone(failure)) {
            return Err(failure);
        }
    }
    paths.iter().map(|path| address_of(path)).collect()
}
