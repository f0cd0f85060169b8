//! Writes the copy of a stream to a server, for `restore-stream` and `import`.

use std::borrow::Cow;

use headwater_contract::{FrameResult, ProducerStamp};
use http::{Method, StatusCode};

use crate::address::StreamAddress;
use crate::client::batch::Batch;
use crate::client::incarnation::Pin;
use crate::client::multi_append::AtomicAppend;
use crate::client::{Call, Client, NO_RETENTION_RULE, Response, batch, bucket, retry};
use crate::copy::cut::{self, PIECE_BYTES_MAX};
use crate::copy::keys::{COPY_PRODUCER, Key, PendingKeys, Producers};
use crate::copy::original::Original;
use crate::copy::stream_reader::{Location, StreamReader};
use crate::failure::hint::Subject;
use crate::failure::problem::Problem;
use crate::failure::{Exit, Failure, Outcome, unless_missing};
use crate::interrupt;
use crate::json;
use crate::output::screen::say;

/// Appends messages in batches, and keeps their boundaries. It fails if another client appends.
///
/// The stream has no effective rule from the first append until [`StreamWriter::finish`]. A rule
/// would discard messages before they are verified, and before their snapshot is published.
pub(crate) struct StreamWriter<'a> {
    client: &'a Client,
    address: &'a StreamAddress,
    content_type: &'a str,
    pin: Pin,
    route: Route,
    /// The retention rule on the server.
    rule: Option<String>,
    has_pushed: bool,
    cuts: Cuts,
    /// The end of the stream on the server.
    tail: u64,
    unsent: Batch,
    keys: PendingKeys,
}

/// The routes by which a copy is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    /// The routes of all clients.
    Client,
    /// `{stream}/restore`: the copy does not count as appended, and no limit of its bucket applies.
    Restore,
}

/// Whether a message that is too large for the server becomes several.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cuts {
    Forbidden,
    Allowed,
    Made,
}

/// The error code for a write to a stream that has grown.
pub(crate) const OFFSET_MISMATCH: &str = "OFFSET_MISMATCH";

/// A rule that discards nothing. It marks a copy that waits for its own rule, which a later run
/// could not otherwise tell from one whose user has removed that rule.
pub(crate) const PENDING_RULE: &str = "max-bytes=8191TiB";

impl<'a> StreamWriter<'a> {
    fn new(client: &'a Client, address: &'a StreamAddress, content_type: &'a str) -> Self {
        Self {
            client,
            address,
            content_type,
            pin: Pin::default(),
            route: Route::Client,
            rule: None,
            has_pushed: false,
            cuts: Cuts::Forbidden,
            tail: 0,
            unsent: Batch::default(),
            keys: PendingKeys::default(),
        }
    }

    /// A writer for the existing stream `copy`.
    pub(crate) fn resume(
        client: &'a Client,
        address: &'a StreamAddress,
        copy: &'a StreamReader<'_>,
    ) -> Self {
        Self {
            pin: copy.pin.clone(),
            rule: copy.retention_rule().map(str::to_owned),
            tail: copy.tail().unwrap_or(0),
            ..Self::new(client, address, &copy.content_type)
        }
    }

    pub(crate) fn with_route(self, route: Route) -> Self {
        Self { route, ..self }
    }

    /// Creates the stream, and its bucket if missing. The stream starts at the retained offset of
    /// `original`. `rule` can be [`PENDING_RULE`].
    pub(crate) fn create(
        client: &'a Client,
        address: &'a StreamAddress,
        original: &'a Original,
        attributes: Option<&str>,
        rule: Option<&str>,
        route: Route,
    ) -> Result<Self, Failure> {
        let writer = Self {
            route,
            rule: rule.map(str::to_owned),
            ..Self::new(client, address, &original.content_type)
        };
        let start = original.trimmed_at;
        let properties = original.properties_of_copy();
        let request = || {
            let resource = (route == Route::Restore).then_some("restore");
            let call = writer.call(Method::PUT, resource, "create");
            properties
                .headers()
                .fold(call, |call, (name, value)| call.header(name.as_str(), value))
                .header("content-type", writer.content_type)
                .header("if-none-match", "*")
                .header("stream-retention", rule.unwrap_or(NO_RETENTION_RULE))
                .header_if("stream-ttl", original.ttl.as_deref())
                .header_if("stream-expires-at", original.expiry_of_copy())
                .header_if("stream-attrs", attributes.map(json::for_header))
                .header_if("stream-start-offset", start.map(|it| it.offset))
                .header_if("stream-start-record", start.map(|it| it.record).filter(|it| *it > 0))
                .send()
                .map(|response| response.number("stream-next-offset").as_u64().unwrap_or(0))
        };
        let create = || send_conditional(request, || writer.end_of_new_copy(original));
        let tail = match (create(), client.bucket(address)) {
            (Err(failure), Some(name)) if failure.is_missing() && !lacks_route(&failure, route) => {
                match send(|| bucket::create(client, name, None)) {
                    // The copy of another stream has created it meanwhile.
                    Err(failure) if failure.code() == Some("BUCKET_EXISTS") => {}
                    created => drop(created?),
                }
                create()?
            }
            (created, _) => created?,
        };
        let writer = Self { tail, ..writer };
        if tail != original.retained() {
            writer.remove_unless_grown();
            return Err(Failure::new(
                Exit::Failed,
                format!("cannot create {}", address.printable()),
            )
            .causes([format!("it begins at offset {tail}, not at {}", original.retained())])
            .hint("let the proxy pass on the Stream- headers"));
        }
        Ok(writer)
    }

    /// The end of the stream, if it is as [`Self::create`] leaves it.
    fn end_of_new_copy(&self, original: &Original) -> Result<Option<u64>, Failure> {
        let Some(copy) = unless_missing(self.reader())? else { return Ok(None) };
        let is_new = copy.properties == original.properties_of_copy()
            && copy.content_type.eq_ignore_ascii_case(self.content_type)
            && copy.retention_rule() == self.rule.as_deref()
            && !copy.is_closed();
        Ok(copy.tail().filter(|tail| is_new && *tail == original.retained()))
    }

    /// The end of the stream on the server.
    pub(crate) fn tail(&self) -> u64 {
        self.tail
    }

    pub(crate) fn has_pushed(&self) -> bool {
        self.has_pushed
    }

    /// From now on, a message that is too large for the server becomes several. Not for JSON.
    pub(crate) fn allow_cuts(&mut self) {
        self.cuts = Cuts::Allowed;
    }

    pub(crate) fn has_cut(&self) -> bool {
        self.cuts == Cuts::Made
    }

    /// From now on, messages get the keys that they have in the source. `next_record` is the number
    /// of the next message there, and `keys` is `None` if the source does not show them.
    pub(crate) fn copy_keys(&mut self, keys: Option<Vec<Key>>, next_record: u64) -> Outcome {
        if keys.as_ref().is_some_and(Vec::is_empty) {
            return Ok(());
        }
        let call = self.call(Method::GET, Some("producers"), "list the producers of");
        self.keys = PendingKeys::choose(keys, Producers::list(call)?.as_ref(), next_record);
        Ok(())
    }

    /// Whether the source may have an idempotency key that the copy lacks.
    pub(crate) fn has_omitted_keys(&self) -> bool {
        self.keys.has_omitted()
    }

    /// A reader of the same incarnation.
    pub(crate) fn reader(&self) -> Result<StreamReader<'a>, Failure> {
        StreamReader::open_pinned(self.client, Location::Headwater(self.address), self.pin.clone())
    }

    /// Deletes the incomplete stream, or says that it stays. It stays if it has grown beyond what
    /// this writer has appended, since the server may have acknowledged that to another client.
    pub(crate) fn remove_unless_grown(&self) {
        let name = self.address.printable();
        match retry::repeatable(|| self.delete_at_tail()) {
            Err(left) if left.is_missing() => {}
            Ok(false) => say(format_args!("{name} is incomplete, and stays because it has grown")),
            Err(left) if !left.is_conflict() => {
                let why = left.reason();
                say(format_args!("{name} is incomplete and could not be removed: {why}"));
            }
            _removed_or_replaced => {}
        }
    }

    /// Returns false if the stream has another end than this writer knows.
    fn delete_at_tail(&self) -> Result<bool, Failure> {
        let call = self.call(Method::DELETE, None, "delete");
        match call.header("stream-expected-offset", format_args!("{:020}", self.tail)).send() {
            Err(failure) if failure.code() == Some(OFFSET_MISMATCH) => Ok(false),
            deleted => deleted.map(|_| true),
        }
    }

    /// Adds a message to the next batch. A JSON message has no separator.
    pub(crate) fn push(&mut self, message: &[u8]) -> Outcome {
        self.has_pushed = true;
        self.unsent.push(message).map_or(Ok(()), |full| self.send_all(&full))
    }

    /// Sends the unsent messages.
    pub(crate) fn flush(&mut self) -> Outcome {
        let unsent = std::mem::take(&mut self.unsent);
        self.send_all(&unsent)
    }

    /// Appends the messages of `batch`.
    pub(crate) fn send_all(&mut self, batch: &Batch) -> Outcome {
        let messages = batch.messages();
        if !messages.is_empty() && self.rule.as_deref() != Some(PENDING_RULE) {
            self.set_rule(None)?;
        }
        let is_atomic = self.route == Route::Client && self.atomic().is_some();
        let count_max = if is_atomic { usize::MAX } else { batch::FRAMES_MAX };
        let mut rest = &messages[..];
        while !rest.is_empty() {
            let count = rest.len().min(count_max).min(self.keys.messages_max());
            self.send_within_limit(&rest[..count])?;
            rest = &rest[count..];
        }
        Ok(())
    }

    /// Sends `messages` in smaller requests if one request is too large for the server.
    fn send_within_limit(&mut self, messages: &[&[u8]]) -> Outcome {
        let refusal = match self.send_messages(messages) {
            Err(failure) if failure.status() == Some(StatusCode::PAYLOAD_TOO_LARGE) => failure,
            sent => return sent,
        };
        match messages {
            [message] if self.cuts != Cuts::Forbidden && message.len() > 1 => {
                self.cuts = Cuts::Made;
                let len_max = message.len().div_ceil(2).min(PIECE_BYTES_MAX);
                let pieces = cut::pieces(self.content_type, message, len_max);
                pieces.into_iter().try_for_each(|piece| self.send_within_limit(&[piece]))
            }
            [_] => Err(refusal),
            _ => messages
                .chunks(messages.len().div_ceil(2))
                .try_for_each(|half| self.send_within_limit(half)),
        }
    }

    fn send_messages(&mut self, messages: &[&[u8]]) -> Outcome {
        let has_stored_keys = self.keys.any_within(messages.len()) && {
            let request = || self.send_with_keys(messages);
            send_conditional(request, || Ok(self.ends_with(messages)?.then_some(true)))?
        };
        if !has_stored_keys {
            let request = || self.request_append(messages);
            send_conditional(request, || Ok(self.ends_with(messages)?.then_some(())))?;
        }
        self.keys.advance(messages.len(), has_stored_keys);
        self.tail += self.stored_len(messages);
        Ok(())
    }

    /// How far `messages` move the offset. A JSON message has a separator behind it.
    fn stored_len(&self, messages: &[&[u8]]) -> u64 {
        let separator = usize::from(json::is_json(self.content_type));
        messages.iter().map(|message| (message.len() + separator) as u64).sum()
    }

    /// Sends `messages` with their keys. Returns false if the server takes them only without keys.
    fn send_with_keys(&self, messages: &[&[u8]]) -> Result<bool, Failure> {
        let Some(mut request) = self.atomic() else { return Ok(false) };
        let mut offset = self.tail;
        for (messages, key) in self.keys.appends(messages) {
            let append = request.push(messages);
            append.expected_offset = Some(format!("{offset:020}"));
            append.producer = key.map(|key| ProducerStamp {
                id: key.id.clone(),
                epoch: key.epoch,
                seq: key.seq,
                retry_age_ms: None,
            });
            offset += self.stored_len(messages);
        }
        let what = format!("append to {}", self.address);
        let sent = match self.route {
            Route::Client => request.send(&what),
            Route::Restore => request.restore(&what),
        };
        match sent {
            Ok(None) => Ok(false),
            Ok(Some(results)) if results.iter().all(|it| it.duplicate != Some(true)) => Ok(true),
            Err(failure) if failure.code() != Some("ATOMIC_REPETITION") => {
                let has_no_room = matches!(failure.code(), Some("PRODUCER_LIMIT" | "MEMORY_FULL"));
                // A message can be as long as the server's limit.
                let is_too_large = failure.status() == Some(StatusCode::PAYLOAD_TOO_LARGE);
                if has_no_room || (is_too_large && messages.len() == 1) {
                    Ok(false)
                } else {
                    Err(failure)
                }
            }
            // The server knows a key that it did not list, so the stream has grown meanwhile.
            _repeated => {
                let detail = Some("another request has used one of its keys".to_owned());
                let code = Some(OFFSET_MISMATCH.to_owned());
                let problem = Problem { code, detail, ..Problem::default() };
                let what = format!("cannot append to {}", self.address.printable());
                Err(Failure::refused(&what, StatusCode::CONFLICT, &problem, &Subject::default()))
            }
        }
    }

    fn request_append(&self, messages: &[&[u8]]) -> Outcome {
        match messages {
            _ if self.route == Route::Restore => self.send_restored(messages),
            // Without a frame, since a message can be as long as the server's limit.
            [message] => self.append(None).send_bytes(&self.body(message)).map(drop),
            _ if self.send_atomic(messages)? => Ok(()),
            _ => self.send_batch(messages),
        }
    }

    /// Whether the stream has exactly `messages` after the end that this writer knows.
    fn ends_with(&self, messages: &[&[u8]]) -> Result<bool, Failure> {
        let mut expected = messages.iter();
        let mut is_equal = true;
        self.reader()?.each_message(Some(self.tail), |found| {
            is_equal &= expected.next() == Some(&found);
            Ok(())
        })?;
        Ok(is_equal && expected.next().is_none())
    }

    /// Publishes a snapshot, on `/ds` only if it `trims`. `send_body` makes each attempt.
    pub(crate) fn publish(
        &self,
        offset: u64,
        content_type: &str,
        trims: bool,
        send_body: impl Fn(Call<'_>) -> Result<Response, Failure>,
    ) -> Result<Response, Failure> {
        let folder = if self.route == Route::Restore { "restore/" } else { "" };
        let resource = format!("{folder}snapshot/{offset:020}");
        let in_bucket = self.client.bucket(self.address).map(|_| self.address.for_publish(trims));
        let address = in_bucket.as_ref().unwrap_or(self.address);
        let what = format!("publish the snapshot of {address}");
        send(|| {
            let call = self.client.stream_call(Method::PUT, address, Some(&resource), &what);
            send_body(call.pinned(&self.pin).header("content-type", content_type))
        })
    }

    pub(crate) fn set_attributes(&self, attributes: &[u8]) -> Outcome {
        let call = || self.call(Method::PUT, Some("attrs"), "set the attributes of");
        send(|| call().send_bytes(attributes)).map(drop)
    }

    pub(crate) fn set_rule(&mut self, rule: Option<&str>) -> Outcome {
        if self.rule.as_deref() != rule {
            let call = || self.call(Method::PUT, Some("retention-rule"), "set the rule of");
            let value = rule.unwrap_or(NO_RETENTION_RULE);
            send(|| call().header("stream-retention", value).send())?;
            self.rule = rule.map(str::to_owned);
        }
        Ok(())
    }

    pub(crate) fn has_rule(&self) -> bool {
        self.rule.is_some()
    }

    /// Sets the retention rule, and closes the stream if `is_closed`.
    pub(crate) fn finish(&mut self, rule: Option<&str>, is_closed: bool) -> Outcome {
        self.set_rule(rule)?;
        if is_closed {
            send(|| self.client.close(self.address, &self.pin))?;
        }
        Ok(())
    }

    /// The body that appends exactly this message.
    fn body<'b>(&self, message: &'b [u8]) -> Cow<'b, [u8]> {
        if json::is_json(self.content_type) {
            json::as_one_message(message)
        } else {
            message.into()
        }
    }

    fn send_restored(&self, messages: &[&[u8]]) -> Outcome {
        let (content_type, body) = match *messages {
            [message] => ("application/octet-stream", Cow::from(message)),
            _ => ("application/vnd.headwater.frames", batch::frames(messages).into()),
        };
        self.call(Method::POST, Some("restore"), "append to")
            .header("content-type", content_type)
            .header("stream-expected-offset", format_args!("{:020}", self.tail))
            .send_bytes(&body)
            .map(drop)
    }

    /// Sends `messages` as one append. Returns false if that route is not available.
    fn send_atomic(&self, messages: &[&[u8]]) -> Result<bool, Failure> {
        let Some(mut request) = self.atomic() else { return Ok(false) };
        let append = request.push(messages);
        append.expected_offset = Some(format!("{:020}", self.tail));
        Ok(request.send(&format!("append to {}", self.address))?.is_some())
    }

    fn atomic(&self) -> Option<AtomicAppend<'_>> {
        AtomicAppend::new(self.client, self.address, &self.pin, self.content_type)
    }

    /// A batch is sent as a producer, so that the server appends no message after a refused one.
    fn send_batch(&self, messages: &[&[u8]]) -> Outcome {
        let bodies = messages.iter().map(|message| self.body(message)).collect::<Vec<_>>();
        let body = batch::frames(&bodies.iter().map(AsRef::as_ref).collect::<Vec<_>>());
        let mut response = self
            .append(Some("append-batch"))
            .header("producer-id", COPY_PRODUCER)
            .header("producer-epoch", self.tail)
            .header("producer-seq", 0)
            .header("prefer", "return=minimal")
            .send_bytes(&body)?;
        if response.status() == StatusCode::NO_CONTENT {
            return Ok(());
        }
        for result in &response.parse::<Vec<FrameResult>>()? {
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
        self.client
            .stream_call(method, address, resource, format_args!("{verb} {address}"))
            .pinned(&self.pin)
    }
}

/// Whether `failure` says that `route` is not available: the credential is not the operator's, or
/// a proxy passes on only the known paths.
pub(crate) fn lacks_route(failure: &Failure, route: Route) -> bool {
    let is_about_the_copy = failure.is_conflict() || failure.code() == Some("BUCKET_NOT_FOUND");
    route == Route::Restore && failure.is_refusal() && !is_about_the_copy
}

/// Sends a request that does no harm if the server gets it twice.
fn send<T>(request: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    retry::repeatable(|| interrupt::check().and_then(|()| request()))
}

/// Sends a request whose condition fails the second time. If the server refuses the repeat after a
/// dead connection, `find_effect` looks whether the first request has arrived.
fn send_conditional<T>(
    request: impl Fn() -> Result<T, Failure>,
    find_effect: impl FnOnce() -> Result<Option<T>, Failure>,
) -> Result<T, Failure> {
    match while_rate_limited(&request) {
        Err(failure) if failure.is_dead_connection() => {}
        sent => return sent,
    }
    match while_rate_limited(&request) {
        Err(failure) if failure.is_refusal() => find_effect()?.ok_or(failure),
        sent => sent,
    }
}

/// Sends a request unless the user has interrupted the command.
fn while_rate_limited<T>(request: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    retry::while_rate_limited(|| interrupt::check().and_then(|()| request()))
}
