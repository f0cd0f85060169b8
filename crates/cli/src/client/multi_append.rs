//! Sends several appends to one stream as an atomic multi-stream append (`protocol.md` §28.1).

use headwater_client::escape;
use headwater_client::internal::push_frame;
use headwater_contract::{AppendResult, MultiAppend, MultiAppendResults, StreamAppend};
use http::Method;

use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::{Call, Client, batch};
use crate::failure::Failure;
use crate::failure::hint::Subject;

/// Maximum appends per request.
pub(crate) const APPENDS_MAX: usize = 1000;

/// Appends that are stored together or not at all.
pub(crate) struct AtomicAppend<'a> {
    client: &'a Client,
    stream: &'a StreamAddress,
    content_type: String,
    incarnation: String,
    request: MultiAppend,
    frames: Vec<u8>,
}

impl<'a> AtomicAppend<'a> {
    /// `None` if the server is known to lack the route, or has not named the stream's incarnation.
    pub(crate) fn new(
        client: &'a Client,
        stream: &'a StreamAddress,
        pin: &Pin,
        content_type: &str,
    ) -> Option<Self> {
        let incarnation =
            pin.incarnation().filter(|_| client.lacks_multi_append.get().is_none())?;
        Some(Self {
            client,
            stream,
            content_type: content_type.to_owned(),
            incarnation: incarnation.to_string(),
            request: MultiAppend { appends: Vec::new(), atomic: Some(true) },
            frames: Vec::new(),
        })
    }

    /// Adds an append of `messages`. Returns it, for more members.
    pub(crate) fn push(&mut self, messages: &[&[u8]]) -> &mut StreamAppend {
        self.frames.reserve(messages.iter().map(|it| batch::PREFIX_BYTES + it.len()).sum());
        for message in messages {
            push_frame(&mut self.frames, message);
        }
        self.request.appends.push_mut(StreamAppend {
            stream: self.client.relative_name(self.stream),
            content_type: Some(self.content_type.clone()),
            incarnation: Some(self.incarnation.clone()),
            frames: Some(messages.len() as u64),
            ..StreamAppend::default()
        })
    }

    /// Returns the result of each append. `None` if the server lacks the route.
    pub(crate) fn send(&self, what: &str) -> Result<Option<Vec<AppendResult>>, Failure> {
        let Self { client, stream, .. } = self;
        let bucket = client.bucket(stream);
        let path = bucket.map_or("/-/append".to_owned(), |it| format!("/-/append/{}", escape(it)));
        self.send_by(client.call(Method::POST, &path, what).about(Subject::stream(stream, bucket)))
    }

    /// Like [`Self::send`], by the operator's route for restores (`protocol.md` §5.2).
    pub(crate) fn restore(&self, what: &str) -> Result<Option<Vec<AppendResult>>, Failure> {
        self.send_by(self.client.stream_call(
            Method::POST,
            self.stream,
            Some("restore/appends"),
            what,
        ))
    }

    fn send_by(&self, call: Call<'_>) -> Result<Option<Vec<AppendResult>>, Failure> {
        let Self { client, request, frames, .. } = self;
        let head = serde_json::to_vec(request).expect("only texts and numbers");
        let body = [&batch::frames(&[&head])[..], frames].concat();
        let call = call.header("content-type", "application/vnd.headwater.frames");
        let mut response = match call.send_bytes(&body) {
            Err(failure) if lacks_route(&failure) => {
                client.lacks_multi_append.get_or_init(|| ());
                return Ok(None);
            }
            sent => sent?,
        };
        let MultiAppendResults { results } = response.parse()?;
        if results.len() != request.appends.len() {
            return Err(response.protocol_error("the response lacks the result of an append"));
        }
        Ok(Some(results))
    }
}

/// Other servers lack it, and so do proxies that pass on only the paths of streams.
fn lacks_route(failure: &Failure) -> bool {
    let is_unknown = failure.is_refusal() && matches!(failure.code(), None | Some("NOT_FOUND"));
    is_unknown || failure.is_foreign()
}
