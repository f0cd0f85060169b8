//! The streams that keep the text of a chat. `delete` and `export` only name them: the server
//! knows no chats, and the name of a stream must not widen a deletion.

use std::fmt;

use super::Chat;
use super::chat::{ANSWER_PREFIX, CHAT_PREFIX};
use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::incarnation::Pin;
use crate::client::selection::{Namespace, Selection};
use crate::failure::hint::shell;
use crate::output::screen::say;

/// So many selected streams are read to find a chat among them.
const CANDIDATES_MAX: usize = 8;

/// The answers of one chat, or of the chats with a prefix.
pub(crate) struct TextStreams {
    namespace: Namespace,
    prefix: String,
}

impl TextStreams {
    /// `None` if `stream` is no chat, or if the credential may not read it.
    pub(crate) fn of_chat(client: &Client, stream: &StreamAddress) -> Option<Self> {
        let chat = Chat::open(client, stream, &Pin::default()).ok()??;
        let namespace = Namespace::of(client, stream);
        Some(Self { namespace, prefix: chat.answer_prefix().to_owned() })
    }

    /// `None` if `selection`, whose names begin with `prefix`, has no chat.
    pub(crate) fn of_chats(client: &Client, selection: &Selection, prefix: &str) -> Option<Self> {
        let has_all_chats = !prefix.is_empty() && CHAT_PREFIX.starts_with(prefix);
        let id_prefix = prefix.strip_prefix(CHAT_PREFIX).or(has_all_chats.then_some(""))?;
        let mut candidates = Vec::new();
        let listed = selection.each_page(client, |streams| {
            let chats =
                streams.iter().filter(|stream| stream.relative_name().starts_with(CHAT_PREFIX));
            candidates.extend(chats.take(CANDIDATES_MAX - candidates.len()).cloned());
            Ok(())
        });
        listed.ok()?;
        let found = candidates.iter().find_map(|stream| Self::of_chat(client, stream))?;
        Some(Self { prefix: format!("{ANSWER_PREFIX}{id_prefix}"), ..found })
    }

    pub(crate) fn say_not_deleted(&self) {
        let command = format!("headwater delete {}", self.arguments(""));
        say(format_args!("{self} still have the chat's text; `{command}` deletes them"));
    }

    pub(crate) fn say_not_exported(&self) {
        let command = format!("headwater export {}", self.arguments(" DIRECTORY"));
        say(format_args!("{self} have the chat's text; `{command}` exports them"));
    }

    fn arguments(&self, positional: &str) -> String {
        let namespace = shell(&self.namespace.to_string());
        format!("{namespace}{positional} --prefix {}", shell(&self.prefix))
    }
}

impl fmt::Display for TextStreams {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the streams {}/{}*", self.namespace, self.prefix)
    }
}
