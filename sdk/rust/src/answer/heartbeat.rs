//! Shows that the writer of an answer lives while it stores no token.
//!
//! A heartbeat sets the attributes of an empty stream beside the answer, because programs count the
//! answer's events, and its own attributes cannot be changed without a race with the application.
//! A writer that cannot create that stream appends an empty token, which all readers accept.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::Method;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::cancellation::CancelOnDrop;
use crate::error::Result;
use crate::message::JSON;
use crate::request::Request;
use crate::runtime;
use crate::session::Session;
use crate::stream::AsyncStream;
use crate::transport::Transport;
use crate::writer::AsyncWriter;

pub(super) const SUFFIX: &str = ".hw-alive";
/// The time between two heartbeats, and the timeout of each.
const INTERVAL: Duration = Duration::from_secs(2);
/// After this time without a response, a heartbeat takes a connection of its own.
const SHARED_CONNECTION_TIMEOUT: Duration = Duration::from_secs(1);
/// Longer than an outage through which `finish_interrupted` retries.
const TTL_SECONDS: &str = "120";
/// With `--conceal`, a missing scope is a 404.
const CANNOT_CREATE: [&str; 5] =
    ["FORBIDDEN", "STREAM_NOT_FOUND", "INVALID_STREAM_ID", "STREAM_LIMIT", "BUCKET_STREAM_LIMIT"];

/// Sends heartbeats until it is dropped.
pub(super) struct Heartbeat {
    sender: Arc<Sender>,
    task: CancelOnDrop,
}

impl Heartbeat {
    /// `None` outside of buckets, where `finish_interrupted` does not look, or without a thread.
    pub(super) fn start(answer: &AsyncStream, writer: Arc<AsyncWriter>) -> Option<Self> {
        if answer.path.scope.is_empty() {
            return None;
        }
        let sender = Arc::new(Sender {
            answer: answer.clone(),
            path: format!("{}{SUFFIX}", answer.path.encoded),
            has_sent: AtomicBool::new(false),
            appends_tokens: AtomicBool::new(false),
        });
        // A model can block the application's runtime, but not that of the package.
        let runtime = runtime::handle().ok()?;
        let _entered = runtime.enter();
        Some(Self { task: CancelOnDrop::spawn(sender.clone().run(writer)), sender })
    }

    /// Deletes the stream of the heartbeats. If that fails, it expires.
    pub(super) async fn stop(self) {
        let Self { sender, task } = self;
        drop(task);
        if sender.has_sent.load(Relaxed) && !sender.appends_tokens.load(Relaxed) {
            let delete = sender.request(&sender.answer.session, Method::DELETE, &sender.path);
            drop(timeout(INTERVAL, send_once(delete)).await);
        }
    }
}

struct Sender {
    answer: AsyncStream,
    path: String,
    has_sent: AtomicBool,
    appends_tokens: AtomicBool,
}

impl Sender {
    async fn run(self: Arc<Self>, writer: Arc<AsyncWriter>) {
        let (shared, mut separate) = (&self.answer.session, None);
        loop {
            let stored = writer.stored();
            sleep(INTERVAL).await;
            // The next heartbeat is the retry after an error.
            if writer.stored() == stored
                && timeout(SHARED_CONNECTION_TIMEOUT, self.beat(shared)).await.is_err()
            {
                // A connection stalls together with the runtime that has opened it.
                let separate = separate.get_or_insert_with(|| {
                    shared.changed(|settings| settings.transport = Transport::default())
                });
                drop(timeout(INTERVAL, self.beat(separate)).await);
            }
        }
    }

    async fn beat(&self, session: &Session) -> Result<()> {
        self.has_sent.store(true, Relaxed);
        if !self.appends_tokens.load(Relaxed) {
            match self.set_attrs(session).await {
                Err(error) if error.code().is_some_and(|code| CANNOT_CREATE.contains(&code)) => {
                    self.appends_tokens.store(true, Relaxed);
                }
                result => return result,
            }
        }
        let append = self.request(session, Method::POST, &self.answer.path.encoded);
        let token = json!({ "type": "token", "text": "" });
        send_once(append.pinned(self.answer.pin.as_ref()).json_body(&token)).await
    }

    async fn set_attrs(&self, session: &Session) -> Result<()> {
        // Others only compare the value with an earlier one.
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let attrs = json!({ "heartbeat": u64::try_from(now.as_millis()).unwrap_or_default() });
        let set = self.request(session, Method::PUT, &format!("{}/attrs", self.path));
        match send_once(set.json_body(&attrs)).await {
            Err(error) if error.code() == Some("STREAM_NOT_FOUND") => {}
            result => return result,
        }
        let create = self
            .request(session, Method::PUT, &self.path)
            .header("content-type", JSON)
            .header("stream-attrs", attrs.to_string().as_str())
            .header("stream-closed", "true")
            .header("stream-ttl", TTL_SECONDS);
        send_once(create).await
    }

    fn request(&self, session: &Session, method: Method, path: &str) -> Request {
        session.request(method, path).leased(self.answer.lease.as_ref())
    }
}

async fn send_once(request: Request) -> Result<()> {
    request.attempt().await.map(drop).map_err(|failure| failure.error)
}
