//! Ends a forwarded SSE response as at a failover, if its source breaks off between events.
//! The `EventSource` of Node.js does not reconnect after a response that was cut off.

use std::future::ready;

use futures_util::StreamExt as _;
use http::header;

use crate::http::response::body::Stream;
use crate::http::{Body, Reply};

/// Changes only uncompressed SSE, since gzip would lack its trailer.
pub(super) fn with_regular_end(reply: Reply) -> Reply {
    let is_compressed = reply.headers().contains_key(header::CONTENT_ENCODING);
    reply.map(|body| match body {
        Body::Live(pieces) if !is_compressed => Body::Live(end_after_control(pieces)),
        other => other,
    })
}

/// After a `control` event, each client has the offset of all data that it has got.
fn end_after_control(pieces: Stream) -> Stream {
    let mut may_end = false;
    Box::pin(pieces.take_while(move |piece| {
        if let Ok(piece) = piece {
            may_end = ends_with_control(piece);
        }
        ready(piece.is_ok() || !may_end)
    }))
}

fn ends_with_control(piece: &[u8]) -> bool {
    let Some(events) = piece.strip_suffix(b"\n\n") else { return false };
    let mut lines = events.rsplit(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"id:"));
    lines.nth(1).is_some_and(|line| line == b"event: control")
}

#[cfg(test)]
mod tests {
    use std::io;

    use bytes::Bytes;
    use futures_util::{FutureExt as _, TryStreamExt as _, stream};

    use super::*;

    #[test]
    fn a_response_stays_cut_off_unless_the_client_has_its_offset() {
        let control = "id:1\nevent: control\ndata:{}\n\n";
        for (last, is_regular) in [
            (control, true),
            ("event: control\ndata:{}\nid:2\n\n", true),
            ("event: control\ndata:{}\nid:1\n\nevent: data\ndata:a\nid:2\n\n", false),
            ("id:2\nevent: data\ndata:a\n\n", false),
            ("event: data\ndata:event: control\ndata:a\n\n", false),
            ("event: control\ndata:{}\n", false),
        ] {
            let pieces = [Ok(control.into()), Ok(last.into()), Err(io::Error::other("cut"))];
            let sent = end_after_control(Box::pin(stream::iter(pieces)));
            let result = sent.try_collect::<Vec<Bytes>>().now_or_never().unwrap();
            assert_eq!(result.is_ok(), is_regular, "{last}");
        }
    }
}
