//! Server-sent events.

use std::mem;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::error::{HeadwaterError, Result};
use crate::request::Request;
use crate::response::{broken_off, has_type};
use crate::retry::Attempt;
use crate::short_wait::Retried;
use crate::transport::Body;

const FIRST_EVENT_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_EVENT_BYTES: usize = 1 << 30;

/// The events of one name in a response.
pub(crate) struct Events {
    body: Body,
    name: &'static str,
    unread: Bytes,
    line: Vec<u8>,
    data: Vec<u8>,
    is_wanted: bool,
    token_forgotten: watch::Receiver<()>,
}

/// The data of the first event and the later events. `None` if a proxy holds them back.
///
/// A response of another type is [`HeadwaterError::Invalid`].
pub(crate) async fn open(
    request: Request,
    name: &'static str,
) -> Attempt<Option<(Vec<u8>, Events)>> {
    let request = request.query("live", "sse").header("accept", "text/event-stream");
    let token_forgotten = request.session.settings.token_forgotten.subscribe();
    let token = request.authorize().await?;
    let first = async {
        let (head, body) = request.open_with(token, Retried::No).await?.into_parts();
        if !has_type(&head.headers, "text/event-stream") {
            return Err(HeadwaterError::bad_connection("the response has no events").into());
        }
        let (unread, line, data) = Default::default();
        let mut events =
            Events { body, name, unread, line, data, is_wanted: false, token_forgotten };
        Ok((events.next().await?, events))
    };
    timeout(FIRST_EVENT_TIMEOUT, first).await.ok().transpose()
}

impl Events {
    /// The data of the next event. The end of the response is an error. The response also ends
    /// when the client forgets its token.
    pub(crate) async fn next(&mut self) -> Result<Vec<u8>> {
        loop {
            while let Some(end) = self.unread.iter().position(|&byte| byte == b'\n') {
                self.line.extend_from_slice(&self.unread[..end]);
                self.unread.advance(end + 1);
                if let Some(data) = self.end_line() {
                    return Ok(data);
                }
            }
            self.line.extend_from_slice(&mem::take(&mut self.unread));
            if self.line.len() + self.data.len() > MAX_EVENT_BYTES {
                return Err(HeadwaterError::bad_connection("an event has more than 1 GiB"));
            }
            self.unread = tokio::select! {
                biased;
                Ok(()) = self.token_forgotten.changed() => return Err(broken_off()),
                chunk = self.body.chunk() => chunk?.ok_or_else(broken_off)?,
            };
        }
    }

    fn end_line(&mut self) -> Option<Vec<u8>> {
        let line = mem::take(&mut self.line);
        let line = line.strip_suffix(b"\r").unwrap_or(&line);
        let value = |field: &[u8]| {
            line.strip_prefix(field).map(|value| value.strip_prefix(b" ").unwrap_or(value))
        };
        if let Some(name) = value(b"event:") {
            self.is_wanted = name == self.name.as_bytes();
        } else if let Some(data) = value(b"data:") {
            self.data.extend_from_slice(data);
            self.data.push(b'\n');
        } else if line.is_empty() {
            let (mut data, is_wanted) = (mem::take(&mut self.data), mem::take(&mut self.is_wanted));
            return (data.pop().is_some() && is_wanted).then_some(data);
        }
        None
    }
}
