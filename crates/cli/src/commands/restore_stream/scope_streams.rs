//! Recognises the scope streams of the target server. With its content from a backup, such a stream
//! would readmit members who were removed since.

use headwater_contract::member;
use headwater_core::access::{ScopeList, ScopeStreamTemplate};
use headwater_core::ids::StreamName;
use headwater_offline_commands::{Archive, StreamMetadata};
use http::Method;
use serde_json::Value;

use crate::address::StreamAddress;
use crate::client::Client;
use crate::failure::Failure;

pub(super) struct ScopeStreams<'a> {
    client: &'a Client,
    /// `None` if the server does not name them, as behind a proxy that passes on only streams.
    templates: Option<Vec<ScopeStreamTemplate>>,
}

impl<'a> ScopeStreams<'a> {
    pub(super) fn of(client: &'a Client) -> Result<Self, Failure> {
        let call = client.call(Method::GET, "/-/me", "find the scope streams");
        let me = match call.send_with_retries().and_then(|mut response| response.json()) {
            Err(failure) if failure.is_transient() => return Err(failure),
            me => me.unwrap_or_default(),
        };
        let parse = |text: &Value| ScopeStreamTemplate::parse(text.as_str()?).ok();
        let templates = me[member!(Me.scope_streams)].as_array();
        Ok(Self { client, templates: templates.and_then(|all| all.iter().map(parse).collect()) })
    }

    /// Whether the copy of `stream` at `address` would be a scope stream. Without the templates,
    /// that is each stream whose content could grant scopes.
    pub(super) fn include(
        &self,
        address: &StreamAddress,
        archive: &Archive,
        stream: &StreamMetadata,
    ) -> bool {
        let bucket = self.client.bucket(address).unwrap_or_default();
        let key = format!("{bucket}/{}", self.client.relative_name(address));
        StreamName::from_stored(&key).is_some_and(|name| match &self.templates {
            Some(templates) => templates.iter().any(|template| template.can_name(&name)),
            None => stream.is_json() && ends_with_scopes(archive, stream, &name),
        })
    }
}

fn ends_with_scopes(archive: &Archive, stream: &StreamMetadata, name: &StreamName) -> bool {
    let mut messages = archive.messages(stream);
    // The copy reports damage.
    let last = std::iter::from_fn(|| messages.next().ok()?).last();
    let text = last.as_ref().and_then(|(_offset, message)| message.split_last());
    text.is_some_and(|(_separator, text)| ScopeList::parse(&name.bucket(), text).is_ok())
}
