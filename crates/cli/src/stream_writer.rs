//! Writes the copy of a stream to a server, for `restore-stream` and `import`.

use ureq::http::{Method, StatusCode};

use crate::address::StreamAddress;
use crate::client::{Answer, Call, Client, Payload};
use crate::failure::{Failure, Outcome};
use crate::hint::Subject;
use crate::{batch, bucket, interrupt, json, retention_rule, retry};

/// Appends messages in batches, and keeps their boundaries.
pub(crate) struct StreamWriter<'a> {
    client: &'a Client,
    address: &'a StreamAddress,
    content_type: &'a str,
    /// The end of the stream on the server.
    tail: u64,
    unsent: Vec<Vec<u8>>,
    /// How far the unsent messages move the end.
    unsent_len: usize,
}

/// What a stream is created with.
pub(crate) struct Settings<'a> {
    pub(crate) ttl: Option<&'a str>,
    pub(crate) expires_at: Option<&'a str>,
    pub(crate) attributes: Option<&'a str>,
}

/// Batches are sent as a producer, so that the server appends no message after a refused one.
const PRODUCER: &str = "headwater-copy";

impl<'a> StreamWriter<'a> {
    /// A writer for a stream that ends at `tail`. It fails if another client appends.
    pub(crate) fn new(
        client: &'a Client,
        address: &'a StreamAddress,
        content_type: &'a str,
        tail: u64,
    ) -> Self {
        Self { client, address, content_type, tail, unsent: Vec::new(), unsent_len: 0 }
    }

    /// Creates the stream, and its bucket if missing. The stream has no retention rule yet, which
    /// would discard messages before their snapshot is published.
    pub(crate) fn create(&self, settings: &Settings<'_>) -> Outcome {
        let create = || {
            self.call(Method::PUT, None, "create")
                .header("content-type", self.content_type)
                .header("if-none-match", "*")
                .header("stream-retention", retention_rule::NONE)
                .header_if("stream-ttl", settings.ttl)
                .header_if("stream-expires-at", settings.expires_at)
                .header_if("stream-attrs", settings.attributes.map(json::for_header))
                .send(Payload::none())
                .map(drop)
        };
        match (send(create), self.client.bucket(self.address)) {
            (Err(failure), Some(name)) if failure.is_missing() => {
                send(|| bucket::create(self.client, name, None))?;
                send(create)
            }
            (created, _) => created,
        }
    }

    /// Adds a message to the next batch. A JSON message has no separator.
    pub(crate) fn push(&mut self, message: &[u8]) -> Outcome {
        let is_full = self.unsent_len + message.len() > batch::BYTES_MAX;
        if is_full || self.unsent.len() == batch::FRAMES_MAX {
            self.flush()?;
        }
        let is_json = json::is_json(self.content_type);
        self.unsent_len += message.len() + usize::from(is_json);
        // The server splits an array into messages. An extra pair of brackets keeps this one whole.
        let is_array = is_json && message.starts_with(b"[");
        self.unsent.push(if is_array { [b"[", message, b"]"].concat() } else { message.to_vec() });
        Ok(())
    }

    /// Sends the unsent messages.
    pub(crate) fn flush(&mut self) -> Outcome {
        match &self.unsent[..] {
            [] => {}
            // Without a frame, since a message can be as long as the server's limit.
            [message] => drop(send(|| self.append(None).send(Payload::Bytes(message)))?),
            _ => self.send_batch()?,
        }
        self.tail += std::mem::take(&mut self.unsent_len) as u64;
        self.unsent.clear();
        Ok(())
    }

    /// Publishes a snapshot. `body` is called for each attempt.
    pub(crate) fn publish<'b>(
        &self,
        offset: u64,
        content_type: &str,
        body: impl Fn() -> Result<Payload<'b>, Failure>,
    ) -> Result<Answer, Failure> {
        let resource = format!("snapshot/{offset:020}");
        send(|| {
            let call = self.call(Method::PUT, Some(&resource), "publish the snapshot of");
            call.header("content-type", content_type).send(body()?)
        })
    }

    pub(crate) fn set_attributes(&self, attributes: &[u8]) -> Outcome {
        let call = || self.call(Method::PUT, Some("attrs"), "set the attributes of");
        send(|| call().send(Payload::Bytes(attributes))).map(drop)
    }

    /// Sets the retention rule, if there is one, and closes the stream if `is_closed`.
    pub(crate) fn finish(self, rule: Option<&str>, is_closed: bool) -> Outcome {
        if let Some(rule) = rule {
            let call = || self.call(Method::PUT, Some("retention-rule"), "set the rule of");
            send(|| call().header("stream-retention", rule).send(Payload::none()))?;
        }
        if is_closed {
            let call = || self.call(Method::POST, None, "close");
            send(|| call().header("stream-closed", "true").send(Payload::none()))?;
        }
        Ok(())
    }

    fn send_batch(&self) -> Outcome {
        let body = batch::frames(&self.unsent.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let answer = send(|| {
            self.append(Some("append-batch"))
                .header("producer-id", PRODUCER)
                .header("producer-epoch", self.tail)
                .header("producer-seq", 0)
                .header("prefer", "return=minimal")
                .send(Payload::Bytes(&body))
        })?;
        if answer.status() == StatusCode::NO_CONTENT {
            return Ok(());
        }
        for result in answer.into_json()?.as_array().into_iter().flatten() {
            let status = batch::status(result).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
            if !status.is_success() {
                let problem = batch::problem(result);
                let what = format!("cannot append to {}", self.address.printable());
                return Err(Failure::refused(&what, status, &problem, &Subject::default()));
            }
        }
        Ok(())
    }

    fn append(&self, resource: Option<&str>) -> Call<'_> {
        self.call(Method::POST, resource, "append to")
            .header("content-type", self.content_type)
            .header("stream-expected-offset", format_args!("{:020}", self.tail))
    }

    fn call(&self, method: Method, resource: Option<&str>, verb: &str) -> Call<'_> {
        let address = self.address;
        let path = resource.map_or_else(|| address.path(), |resource| address.sub_path(resource));
        self.client.stream_call(method, path, address, format_args!("{verb} {address}"))
    }
}

/// Sends a request unless the user has interrupted the command.
fn send<T>(request: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    retry::while_rate_limited(|| interrupt::check().and_then(|()| request()))
}
