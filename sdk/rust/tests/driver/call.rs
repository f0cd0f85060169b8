//! A request of a scenario, and its replies.

use std::collections::{BTreeMap, HashMap};
use std::io::{Write as _, stdout};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use headwater_client::{
    AppendOptions, Batch, BoxError, BucketFollowOptions, BucketItem, Changes, CreateOptions,
    Delivery, HeadwaterError, KeyOptions, Lease, Message, ReadOptions, Result, RetryAfter, Share,
    Start, State, SubscriptionConfig, Updated, VersionedState, Wake, WorkOptions,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "the members of all operations")]
pub(crate) struct Call {
    pub(crate) id: u64,
    pub(crate) op: String,
    pub(crate) client: String,
    pub(crate) target: u64,
    pub(crate) url: String,
    pub(crate) token: Option<String>,
    pub(crate) token_url: Option<String>,
    pub(crate) per_caller: Option<String>,
    pub(crate) caller: Option<String>,
    pub(crate) retry_for_ms: Option<u64>,
    pub(crate) timeout_ms: Option<u64>,
    pub(crate) headers: HashMap<String, String>,
    pub(crate) multiplex: Option<bool>,
    pub(crate) epoch: Option<u64>,
    pub(crate) path: String,
    pub(crate) attrs: Option<Value>,
    pub(crate) if_missing: bool,
    pub(crate) producer: Option<String>,
    pub(crate) key: Option<String>,
    pub(crate) offset: Option<String>,
    pub(crate) bucket: String,
    pub(crate) prefix: String,
    pub(crate) attr: String,
    pub(crate) to: String,
    pub(crate) tokens: Vec<String>,
    pub(crate) silent: bool,
    pub(crate) subscription: String,
    pub(crate) fail_once: bool,
    pub(crate) body: String,
    pub(crate) signature: String,
    pub(crate) key_id: String,
    pub(crate) snapshot: String,
    pub(crate) rule: String,
    pub(crate) stream: String,
    pub(crate) paths: Vec<String>,
    pub(crate) create: bool,
    pub(crate) snapshot_every: Option<u64>,
    deletions: bool,
    pub(crate) concurrency: Option<usize>,
    pub(crate) load_url: String,
    pub(crate) calls: Vec<Call>,
    pub(crate) close: bool,
    pub(crate) max_batch: Option<usize>,
    handler_url: Option<String>,
    fail_at: Option<Value>,
    alarms: HashMap<String, Option<u64>>,
    error: String,
    retry_after_ms: Option<u64>,
    lease: Option<String>,
    pool: bool,
    start: Option<String>,
    events: Vec<Vec<Value>>,
    limit: Option<usize>,
    report_errors: bool,
    content_type: Option<String>,
    messages: Vec<Value>,
    expect_offset: Option<String>,
    pause_ms: u64,
    limit_ms: u64,
    last: Option<u64>,
    since_ms: Option<u64>,
    record: Option<u64>,
    before: Option<u64>,
    times: bool,
    skip_gaps: bool,
    pattern: String,
    wake_stream: String,
    webhook_url: Option<String>,
    lease_ms: Option<u64>,
    scopes: Vec<String>,
    label: String,
}

impl Call {
    pub(crate) fn content_type(&self) -> &str {
        self.content_type.as_deref().unwrap_or("application/json")
    }

    pub(crate) fn pause(&self) -> Duration {
        Duration::from_millis(self.pause_ms)
    }

    pub(crate) fn limit(&self) -> Duration {
        Duration::from_millis(self.limit_ms)
    }

    pub(crate) fn messages(&self) -> Vec<Message> {
        let decode = |value: &Value| match (&self.content_type, value) {
            (Some(_), Value::String(text)) => Message(STANDARD.decode(text).expect("base64")),
            _ => value.clone().into(),
        };
        self.messages.iter().map(decode).collect()
    }

    /// One of `calls`, with what it takes from this request.
    pub(crate) fn part(&self, part: &Self) -> Self {
        let caller = part.caller.clone().or_else(|| self.caller.clone());
        Self { caller, content_type: self.content_type.clone(), ..part.clone() }
    }

    pub(crate) fn create_options(&self) -> CreateOptions<'_> {
        CreateOptions { attrs: self.attrs.as_ref(), ..Default::default() }
    }

    pub(crate) fn append_options(&self) -> AppendOptions<'_> {
        let (expect_offset, key) = (self.expect_offset.as_deref(), self.key.as_deref());
        AppendOptions { expect_offset, key, close: false }
    }

    pub(crate) fn new_key(&self) -> (Vec<&str>, KeyOptions<'_>) {
        let options = KeyOptions { label: &self.label, ..Default::default() };
        (self.scopes.iter().map(String::as_str).collect(), options)
    }

    pub(crate) fn start(&self) -> Start {
        let start = (self.last.map(Start::last))
            .or(self.since_ms.map(Start::since_ms))
            .or(self.record.map(Start::record))
            .unwrap_or_else(|| Start::offset(self.offset.as_deref().unwrap_or("-1")));
        let start = self.before.into_iter().fold(start, Start::before);
        let start = if self.times { start.with_times() } else { start };
        if self.skip_gaps { start.skip_gaps() } else { start }
    }

    pub(crate) fn read_options(&self) -> ReadOptions {
        ReadOptions { skip_gaps: self.skip_gaps }
    }

    pub(crate) fn config(&self) -> SubscriptionConfig {
        let config = match &self.webhook_url {
            Some(url) => SubscriptionConfig::webhook(url),
            None if self.pool => SubscriptionConfig::pool(),
            None => SubscriptionConfig::pull(&self.wake_stream),
        };
        let config = config.pattern(&self.pattern);
        let config = self.start.as_deref().into_iter().fold(config, SubscriptionConfig::start);
        self.lease_ms.map(Duration::from_millis).into_iter().fold(config, SubscriptionConfig::lease)
    }

    pub(crate) fn shown<'a>(&self, messages: impl IntoIterator<Item = &'a Message>) -> Value {
        let show = |message: &Message| match self.content_type {
            Some(_) => STANDARD.encode(&message.0).into(),
            None => message.parse::<Value>().expect("JSON"),
        };
        messages.into_iter().map(show).collect()
    }

    pub(crate) fn read_result(&self, batches: &[Batch]) -> Value {
        let times: Vec<_> = batches.iter().flat_map(|batch| &batch.times).collect();
        let messages = self.shown(batches.iter().flat_map(|batch| &batch.messages));
        let outline = |batch: &Batch| {
            json!({
                "record": batch.record(),
                "count": batch.messages.len(),
                "offset": batch.offset,
                "up_to_date": batch.up_to_date,
                "gap": batch.gap.is_some(),
            })
        };
        let batches: Vec<_> = batches.iter().map(outline).collect();
        json!({ "messages": messages, "times": times, "batches": batches })
    }

    pub(crate) fn send_batch(&self, batch: &Batch) {
        let (messages, gap) = (self.shown(&batch.messages), batch.gap.is_some());
        let item = json!({ "messages": messages, "gap": gap, "record": batch.record() });
        self.send("item", &item);
    }

    pub(crate) fn follow_options(&self) -> BucketFollowOptions<'_> {
        BucketFollowOptions {
            prefix: &self.prefix,
            deletions: self.deletions,
            ..Default::default()
        }
    }

    pub(crate) fn send_projected(&self, item: BucketItem) {
        let item = match item {
            BucketItem::Batch(batch) => {
                let messages = self.shown(&batch.messages);
                let mut item = json!({ "stream": batch.stream_id, "messages": messages });
                if batch.deleted || batch.replaced {
                    item["change"] = json!(if batch.deleted { "deleted" } else { "replaced" });
                }
                item
            }
            BucketItem::CaughtUp => json!("caught_up"),
        };
        self.send("item", &item);
    }

    /// The first handle of this client and path.
    pub(crate) fn kept<H: Clone>(&self, handles: &Handles<H>, path: &str, new: H) -> H {
        handles.lock().entry((self.client.clone(), path.to_owned())).or_insert(new).clone()
    }

    pub(crate) fn decide(&self) -> impl Fn(&Events) -> Result<Vec<Value>> {
        |state| {
            self.send("item", &json!(state));
            Ok(self.messages.clone())
        }
    }

    pub(crate) fn decide_all(&self) -> impl Fn(Vec<Arc<Events>>) -> Result<Vec<Vec<Value>>> {
        |states| {
            self.send("item", &json!(states));
            let is_full = self.limit.is_some_and(|limit| states[0].0.len() >= limit);
            Ok(if is_full { Vec::new() } else { self.events.clone() })
        }
    }

    pub(crate) fn work_options(&self) -> WorkOptions {
        let options = WorkOptions::default().concurrency(self.concurrency.unwrap_or(1));
        self.max_batch.into_iter().fold(options, WorkOptions::max_batch)
    }

    pub(crate) fn lease(&self) -> Option<Lease> {
        self.lease.as_deref().map(Lease::from)
    }

    /// Sets the `alarms` of the batch, and fails if it has the message `fail_at`.
    pub(crate) fn check_delivery(&self, delivery: &Delivery) -> Result<(), BoxError> {
        let texts = delivery.batch.messages.iter().map(|it| String::from_utf8_lossy(&it.0).into());
        for key in texts.chain(delivery.alarm.map(|time| unix_ms(time).to_string())) {
            if let Some(micros) = self.alarms.get(&key) {
                delivery.set_alarm(micros.map(|it| UNIX_EPOCH + Duration::from_micros(it)))?;
            }
        }
        let has = |bad: &Value| delivery.batch.messages.contains(&bad.clone().into());
        match self.retry_after_ms {
            _ if !self.fail_at.as_ref().is_some_and(has) => Ok(()),
            Some(delay) => Err(RetryAfter(Duration::from_millis(delay)).into()),
            None => Err(self.error.clone().into()),
        }
    }

    /// What the handler of a subscription has to fetch.
    pub(crate) fn handler_url(&self, delivery: &Delivery) -> Option<String> {
        self.handler_url.as_ref().map(|url| format!("{url}/{}", self.stream_of(delivery)))
    }

    fn stream_of(&self, Delivery { bucket, stream, .. }: &Delivery) -> String {
        if self.op == "work_on_pools" { format!("{bucket}/{stream}") } else { stream.clone() }
    }

    pub(crate) fn send_changes(&self, changes: &Changes) {
        self.send("item", &changes.streams.iter().map(|it| it.stream_id.as_str()).collect());
    }

    pub(crate) fn send_rows(&self, changes: &Changes) {
        let Changes { streams, complete, unmatched, deleted, .. } = changes;
        let rows: Map<_, _> =
            streams.iter().map(|it| (it.stream_id.clone(), json!(it.attrs))).collect();
        let item = json!({
            "complete": complete, "streams": rows, "unmatched": unmatched, "deleted": deleted,
        });
        self.send("item", &item);
    }

    pub(crate) fn send_delivery(&self, delivery: &Delivery) {
        let (stream, Delivery { batch, alarm, .. }) = (self.stream_of(delivery), delivery);
        let mut item = json!({ "stream": stream, "messages": self.shown(&batch.messages) });
        if let Some(time) = alarm {
            item["alarm"] = json!(unix_ms(*time));
        }
        self.send("item", &item);
    }

    pub(crate) fn send_error(&self, place: &str, error: &BoxError) {
        if self.report_errors {
            self.send("item", &json!({ "error": error.to_string(), "place": place }));
        }
    }

    pub(crate) fn reply(&self, result: Result<Value>) {
        match result {
            Ok(value) => self.send("value", &value),
            Err(error) => {
                let (status, code, detail) = (error.status(), error.code(), error.to_string());
                self.send("error", &json!({ "status": status, "code": code, "detail": detail }));
            }
        }
    }

    pub(crate) fn send(&self, name: &str, value: &Value) {
        let line = format!("{}\n", json!({ "id": self.id, name: value }));
        drop(stdout().write_all(line.as_bytes()));
    }
}

pub(crate) fn stream_ids(wake: Wake) -> Value {
    wake.streams.into_iter().map(|linked| linked.stream).collect()
}

pub(crate) fn show_updates(results: &[Updated<Events>]) -> Value {
    json!({
        "duplicate": results[0].duplicate,
        "states": results.iter().map(|result| &result.state).collect::<Vec<_>>(),
        "events": results.iter().map(|result| &result.events).collect::<Vec<_>>(),
    })
}

/// The body of a GET. Only the status 500 is an error.
pub(crate) fn fetch(url: &str) -> Result<String, BoxError> {
    let response = ureq::get(url).config().http_status_as_error(false).build().call()?;
    if response.status() == 500 {
        return Err("the endpoint has failed".into());
    }
    Ok(response.into_body().read_to_string()?)
}

/// The shares and the further members of the list at a URL.
pub(crate) fn load_scopes(url: &str) -> Result<(Vec<Share>, Map<String, Value>)> {
    let text = fetch(url).map_err(|error| HeadwaterError::Invalid(error.to_string()))?;
    let mut members: Map<String, Value> = serde_json::from_str(&text).expect("an object");
    let share = |entry: &Value| {
        let actions = entry["actions"].as_array().into_iter().flatten().filter_map(Value::as_str);
        match entry["prefix"].as_str() {
            Some(prefix) => Share::prefix(prefix, actions),
            None => Share::stream(entry["stream"].as_str().expect("a name"), actions),
        }
    };
    let entries = members.remove("scopes").unwrap_or_default();
    Ok((entries.as_array().into_iter().flatten().map(share).collect(), members))
}

pub(crate) type Handles<H> = Mutex<BTreeMap<(String, String), H>>;

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Events(Vec<Value>);

impl State for Events {
    type Event = Value;

    fn fold(&mut self, event: Value) {
        self.0.push(event);
    }
}

impl VersionedState for Events {
    const STATE_NAME: &str = "events";
    const VERSION: u64 = 1;
}

fn unix_ms(time: SystemTime) -> u128 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis()
}
