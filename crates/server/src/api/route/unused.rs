//! Refuses a write whose route would drop a condition or a body (`protocol.md` §2.4). The row of
//! the route says which ones it uses. Other headers are ignored, because many clients send the same
//! ones with each request.

use headwater_core::invalid::{Invalid, code};
use headwater_core::json;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::path::{self, Target};
use http::{HeaderName, HeaderValue, Method, StatusCode, header};

use super::{Route, RouteName};
use crate::api::Call;
use crate::http::bodies::SizeLimit;
use crate::http::request::head::is_get;
use crate::http::{Bodies, Failure, Head, RequestBody, StreamRef};
use crate::node::EngineHandle;

/// The longest body that is read to see whether it means nothing.
const BODY_MAX: SizeLimit = SizeLimit::fixed(64 * 1024);

/// The protocol's conditions on the state of a stream.
const CONDITIONS: [HeaderName; 3] =
    [h::STREAM_EXPECTED_OFFSET, h::STREAM_RECORD_MATCH, h::STREAM_SNAPSHOT_MATCH];

/// The headers that are conditions on an append, and have no meaning for other writes.
const APPEND_CONDITIONS: [HeaderName; 4] =
    [h::PRODUCER_ID, h::PRODUCER_EPOCH, h::PRODUCER_SEQ, h::STREAM_SEQ];

impl Route {
    /// Whether the request needs [`Self::refuse_unused`]. Most do not.
    #[inline]
    pub(super) fn may_have_unused(&self, head: &Head, body: &RequestBody) -> bool {
        !is_get(self.method)
            && (self.has_unused_body(body)
                || !Fields::of(&head.headers).is_plain()
                    && self.dropped_header(head, body).is_some())
    }

    /// Fails if the request has a condition or a body that would have no effect.
    pub(super) async fn refuse_unused(
        &self,
        engine: &EngineHandle,
        call: &mut Call<'_>,
        target: &Target,
    ) -> Result<(), Failure> {
        let head = call.head;
        if let Target::Stream { surface, name, .. } = target
            && !matches!(self.name, RouteName::Create | RouteName::RestoreStream)
        {
            if matches!(*self.method, Method::PUT | Method::PATCH) {
                Fields::of(&head.headers).content_type()?;
            }
            // A missing or replaced stream is reported before an unused header.
            let Ok(incarnation) = engine.check_stream_request(name, head) else { return Ok(()) };
            let stream_ref = StreamRef { surface: *surface, name: name.clone(), incarnation };
            engine.requested_or_redacted(&stream_ref).await?;
        }
        let (code, what) = match self.dropped_header(head, call.body) {
            Some(name) => (code::INVALID_HEADER, format!("the header {name}")),
            None if self.has_unused_body(call.body)
                && !self.is_body_blank(&call.app.bodies, call.body).await? =>
            {
                (code::INVALID_REQUEST, "the body".to_owned())
            }
            None => return Ok(()),
        };
        let detail = format!("this request would ignore {what}{}", self.advice(target));
        Err(Invalid::new(code, detail).into())
    }

    /// The first header that the route does not use, and that the client must be able to rely on.
    fn dropped_header<'a>(&self, head: &'a Head, body: &RequestBody) -> Option<&'a HeaderName> {
        let mut headers = head.headers.iter().filter(|(_, value)| !value.is_empty());
        headers.find(|(name, value)| self.drops(name, value, body)).map(|(name, _)| name)
    }

    fn drops(&self, name: &HeaderName, value: &HeaderValue, body: &RequestBody) -> bool {
        if name == h::STREAM_INCARNATION {
            return !self.is_of_stream();
        }
        let is_binding = if name == header::IF_MATCH {
            value != "*"
        } else if name == header::IF_NONE_MATCH {
            // The routes of streams use it. A `POST` replaces nothing, and neither does a create.
            !self.is_of_stream()
                && !matches!(self.name, RouteName::CreateBucket | RouteName::CreateSubscription)
                && self.method != Method::POST
        } else if name == header::CONTENT_RANGE {
            self.body.is_some() && !body.is_end() && !is_whole(value, body)
        } else if self.name == RouteName::RestoreMessages && name == h::STREAM_CLOSED {
            value.as_bytes().eq_ignore_ascii_case(b"true")
        } else {
            CONDITIONS.contains(name)
                || name == h::STREAM_LEASE
                || self.name == RouteName::RestoreMessages && APPEND_CONDITIONS.contains(name)
        };
        is_binding
            && self.name != RouteName::MultiRead
            && !self.request_headers.contains(&name.as_str())
    }

    /// The body of a `DELETE` has no meaning in HTTP. A restore refuses each body itself.
    fn has_unused_body(&self, body: &RequestBody) -> bool {
        self.body.is_none()
            && !body.is_end()
            && self.method != Method::DELETE
            && self.name != RouteName::RestoreStream
    }

    /// Whether a body is what clients send in place of none. For a bucket, that is any object.
    async fn is_body_blank(
        &self,
        bodies: &Bodies,
        body: &mut RequestBody,
    ) -> Result<bool, Failure> {
        let taken = match bodies.take(body, BODY_MAX).await {
            Err(failure) if failure.summary().status == StatusCode::PAYLOAD_TOO_LARGE => {
                return Ok(false);
            }
            taken => taken?,
        };
        Ok(match json::object(&taken.bytes) {
            Ok(_) if self.name == RouteName::CreateBucket => true,
            Ok(object) => object[1..].trim_start() == "}",
            Err(_) => matches!(taken.bytes.trim_ascii(), b"" | b"null"),
        })
    }

    /// What the client may have meant, as the end of a sentence.
    fn advice(&self, target: &Target) -> String {
        match target {
            Target::Bucket { surface, bucket } if self.name == RouteName::CreateBucket => {
                let (path, name) = (path::encode_bucket(*surface, bucket), bucket.as_str());
                format!(
                    ", since PUT {path} creates a bucket. To create a stream, PUT \
                     /v1/stream/{name}, or create a bucket and PUT {path}/{{stream}}"
                )
            }
            _ if matches!(self.name, RouteName::MultiAppend | RouteName::MultiRead) => {
                ": use the members of each stream in the body".to_owned()
            }
            _ => String::new(),
        }
    }
}

/// Whether a `Content-Range` says that `body` is all of the content, and not a part of it.
fn is_whole(range: &HeaderValue, body: &RequestBody) -> bool {
    let length = body.declared_len().filter(|length| *length > 0);
    length.is_some_and(|length| *range == format!("bytes 0-{}/{length}", length - 1))
}
