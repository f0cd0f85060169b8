//! Ends the SSE response of another node as that node would: when this one drains, and if the
//! source breaks off between events. The `EventSource` of Node.js does not reconnect after a
//! response that was cut off.

use std::sync::Arc;
use std::task::{Poll, ready};

use futures_util::{FutureExt as _, StreamExt as _, stream};
use headwater_core::wire::path::Target;
use http::header;

use crate::http::response::body::Stream;
use crate::http::{Body, Head, Reply, Shutdown};

/// Where a response may end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// After a `control` event, the reader of one stream has the offset of all its data.
    AfterControl,
    /// Each event of `/-/changes` and `/-/read` has its own position.
    AfterEvent,
    /// Compressed events are not decoded here, so only the drain ends them, in a pause. They then
    /// lack the trailer of gzip, which their readers do not wait for.
    InPause,
}

/// Changes only an SSE response.
pub(in crate::dispatch) fn with_regular_end(
    reply: Reply,
    head: &Head,
    shutdown: &Arc<Shutdown>,
) -> Reply {
    let is_compressed = reply.headers().contains_key(header::CONTENT_ENCODING);
    reply.map(|body| {
        let Body::Live(pieces) = body else { return body };
        let end = match head.target() {
            _ if is_compressed => End::InPause,
            Some(Target::Stream { .. }) => End::AfterControl,
            _ => End::AfterEvent,
        };
        let shutdown = Arc::clone(shutdown);
        Body::Live(ending(pieces, end, async move { shutdown.drain().await }))
    })
}

fn ending(
    mut pieces: Stream,
    end: End,
    drain: impl Future<Output = ()> + Send + 'static,
) -> Stream {
    let mut drain = Box::pin(drain);
    let (mut is_draining, mut may_end) = (false, false);
    Box::pin(stream::poll_fn(move |cx| {
        is_draining = is_draining || drain.poll_unpin(cx).is_ready();
        if is_draining && may_end {
            return Poll::Ready(None);
        }
        let polled = pieces.poll_next_unpin(cx);
        if is_draining && end == End::InPause && polled.is_pending() {
            return Poll::Ready(None);
        }
        Poll::Ready(match ready!(polled) {
            Some(Ok(piece)) => {
                may_end = end.is_after(&piece);
                Some(Ok(piece))
            }
            Some(Err(_)) if may_end => None,
            last => last,
        })
    }))
}

impl End {
    fn is_after(self, piece: &[u8]) -> bool {
        let Some(events) = piece.strip_suffix(b"\n\n") else { return false };
        match self {
            Self::AfterControl => {
                let lines = events.rsplit(|byte| *byte == b'\n');
                lines.filter(|line| !line.starts_with(b"id:")).nth(1) == Some(b"event: control")
            }
            Self::AfterEvent => true,
            Self::InPause => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::io;

    use bytes::Bytes;
    use futures_util::TryStreamExt as _;

    use super::*;

    const CONTROL: &str = "event: control\ndata:{}\nid:1\n\n";
    const DATA: &str = "event: data\ndata:a\nid:2\n\n";

    #[test]
    fn a_response_stays_cut_off_unless_the_client_has_its_offset() {
        for (end, last, is_regular) in [
            (End::AfterControl, CONTROL, true),
            (End::AfterControl, "event: control\ndata:{}\nid:1\n\nevent: data\ndata:a\n\n", false),
            (End::AfterControl, DATA, false),
            (End::AfterControl, "event: data\ndata:event: control\ndata:a\n\n", false),
            (End::AfterControl, "event: control\ndata:{}\n", false),
            (End::AfterEvent, "]}\nid:2\n\n", true),
            (End::AfterEvent, "event: changes\ndata:{", false),
            (End::InPause, CONTROL, false),
        ] {
            let pieces = [Ok(CONTROL.into()), Ok(last.into()), Err(io::Error::other("cut"))];
            let sent = ending(Box::pin(stream::iter(pieces)), end, pending());
            let result = sent.try_collect::<Vec<Bytes>>().now_or_never().unwrap();
            assert_eq!(result.is_ok(), is_regular, "{last}");
        }
    }

    #[test]
    fn the_drain_ends_a_busy_response_at_the_first_place_that_allows_it() {
        let all = ["event: data\ndata:", "a\n\n", CONTROL, DATA];
        for (end, count) in [(End::AfterEvent, 2), (End::AfterControl, 3), (End::InPause, 4)] {
            let pieces = stream::iter(all).map(|it| Ok(it.into())).chain(stream::pending());
            let sent = ending(Box::pin(pieces), end, ready(())).try_collect::<Vec<Bytes>>();
            assert_eq!(sent.now_or_never().unwrap().unwrap(), all[..count], "{end:?}");
        }
    }
}
