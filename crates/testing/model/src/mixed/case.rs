//! One mixed case: its server, its model, and the requests that observe background work.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use headwater_plain_http::Connection;
use headwater_storage::MemDisk;
use serde_json::Value;

use super::Workload;
use super::host::{ROOT_KEY, SteppedHost, Stop};
use crate::ask::{Ask, Body, Expect};
use crate::check::{self, Answer, check};
use crate::generate::list::LISTS;
use crate::generate::mixed::Scope;
use crate::injected_fault::InjectedFault;
use crate::model::{Access, Deliveries, EPOCH_MS, Key, Model, Settings, frames, offset};
use crate::receiver::Receiver;
use crate::receiver::Reply::{Accepted, Done, Failed};
use crate::rng::Rng;

/// What a follower of the change feed has.
#[derive(Default)]
pub(super) struct LiveList {
    pub(super) token: Option<String>,
    pub(super) rows: BTreeMap<String, Value>,
}

/// A wake stream gets fewer pages of events at one instant.
const EVENT_PAGES_MAX: usize = 20;

/// A backup, and the model at its time.
pub(super) struct Saved {
    pub(super) disk: MemDisk,
    pub(super) model: Model,
}

pub(super) struct Case {
    pub(super) model: Model,
    pub(super) scope: Scope,
    pub(super) trace: String,
    pub(super) requests: u64,
    pub(super) connection: Option<Connection>,
    pub(super) host: SteppedHost,
    receivers: [Receiver; 3],
    fault: Option<InjectedFault>,
    pub(super) saved: Option<Saved>,
    pub(super) lists: [LiveList; LISTS.len()],
    /// Whether a request on a subscription was sent since the last check of deliveries.
    has_changed_subscription: bool,
}

impl Case {
    pub(super) fn begin(
        rng: &mut Rng<'_>,
        workload: Workload,
        fault: Option<InjectedFault>,
    ) -> Self {
        let mut model = Model::new(EPOCH_MS);
        model.settings = Settings {
            bucket_bytes: rng.pick(&[None, None, Some(400), Some(1200)]),
            bucket_streams: rng.one_in(8).then_some(4),
            subscriptions: rng.pick(&[2, 3, 3]),
            snapshot_grace_ms: rng.pick(&[0, 3_000, 20_000]),
            ..Settings::default()
        };
        let log_id = rng.below(u64::MAX);
        let replay_bytes_max = rng.pick(&[4 << 10, 1 << 20]);
        let replies = [&[Done][..], &[Accepted], &[Failed, Done, Failed, Failed, Failed, Accepted]];
        let receivers = replies.map(Receiver::start);
        let urls = receivers.each_ref().map(Receiver::url);
        let may_have_pools = matches!(workload, Workload::Redactions | Workload::Lists);
        let has_pools = workload == Workload::Pools || (may_have_pools && rng.one_in(2));
        // Only buckets have a change feed.
        let is_base = rng.one_in(5) && workload != Workload::Lists;
        let scope = Scope { is_base, has_pools, urls };
        model.settings.producers = rng.one_in(3).then_some(1);
        model.settings.access = if log_id % 5 < 3 { Access::Keys } else { Access::Open };
        if workload == Workload::Keys {
            model.settings = Settings::default();
        }
        if workload == Workload::Pools {
            // These cases write less, and no wake events.
            model.settings.bucket_bytes = model.settings.bucket_bytes.map(|bytes| bytes / 8);
        }
        let settings = fault.map_or(model.settings, |fault| fault.settings(model.settings));
        let host = SteppedHost::start(settings, log_id, replay_bytes_max);
        let trace = format!("{:?}\n", model.settings);
        Self {
            model,
            scope,
            trace,
            requests: 0,
            connection: None,
            host,
            receivers,
            fault,
            saved: None,
            lists: Default::default(),
            has_changed_subscription: false,
        }
    }

    pub(super) fn note(&mut self, text: fmt::Arguments<'_>) {
        let _cannot_fail = writeln!(self.trace, "@{} {text}", self.model.now - EPOCH_MS).is_err();
    }

    /// Sends a request, and compares its response with the model's.
    pub(super) fn exchange(&mut self, ask: &Ask) -> Result<Answer, String> {
        let expect = self.model.answer(ask);
        let answer = self.send(ask, &expect)?;
        self.has_changed_subscription |= ask.method != "GET" && ask.subscription().is_some();
        let checked = check(&answer, ask, &expect, self.host.address());
        checked
            .map_err(|what| format!("{what}\n  model: {} {:?}", expect.status, expect.headers))?;
        self.model.learn(ask, &answer)?;
        Ok(answer)
    }

    pub(super) fn send(&mut self, ask: &Ask, expect: &Expect) -> Result<Answer, String> {
        let open = || Connection::open(self.host.address()).map_err(|lost| format!("{lost:?}"));
        let mut connection = self.connection.take().map_or_else(open, Ok)?;
        let changed = self.fault.map(|fault| fault.request(ask));
        let changed = changed.as_ref().unwrap_or(ask);
        let mut sent = changed.request();
        let needs_key = self.model.settings.access != Access::Open && !changed.is_of_editor;
        if needs_key && ask.header("authorization").is_none() {
            sent = sent.header("Authorization", format!("Bearer {ROOT_KEY}"));
        }
        let answer =
            connection.send(&sent).and_then(|()| check::receive(&mut connection, ask, expect));
        let mut answer = answer.map_err(|error| format!("no response to {ask}: {error}"))?;
        self.connection = Some(connection).filter(|_| !matches!(expect.body, Body::Events(..)));
        if let Some(fault) = self.fault {
            answer = fault.answer(ask, answer);
        }
        self.requests += 1;
        self.note(format_args!("{ask}\n      {}", answer.brief()));
        Ok(answer)
    }

    fn head(&mut self, key: &Key) -> Result<Answer, String> {
        self.send(&Ask { method: "HEAD", ..Ask::of_key(key) }, &Expect::empty(200))
    }

    pub(super) fn restart(&mut self, stop: Stop) -> Result<(), String> {
        self.note(format_args!("restart: {stop:?}"));
        self.connection = None;
        self.model.restart();
        self.host.restart(stop);
        // Until its first scan ends, the server takes each changed stream as newly pending.
        self.check_deliveries()?;
        self.pass(0)
    }

    /// Advances the clock, and checks what the server then does by itself.
    pub(super) fn pass(&mut self, ms: u64) -> Result<(), String> {
        self.host.pass(ms);
        self.model.pass(ms);
        self.check_lifetimes()?;
        if self.fault != Some(InjectedFault::NoRules) {
            self.host.maintain()?;
        }
        for key in self.model.with_rule() {
            let head = self.head(&key)?;
            self.model.learn_rule(&key, &head)?;
        }
        self.check_deliveries()
    }

    fn check_lifetimes(&mut self) -> Result<(), String> {
        for key in self.model.doubtful() {
            let exists = self.head(&key)?.status == 200;
            if !self.model.settle(&key, exists) {
                return Err(format!("{key:?} still exists"));
            }
        }
        Ok(())
    }

    /// Lets the server send its wakes, and checks them and the state of all subscriptions.
    pub(super) fn check_deliveries(&mut self) -> Result<(), String> {
        self.check_lifetimes()?;
        let before = self.host.writes();
        self.host.deliver()?;
        // Without a write there is nothing to read. The model still reports a missing wake.
        let has_news =
            std::mem::take(&mut self.has_changed_subscription) || self.host.writes() > before;
        let mut sent = Deliveries::default();
        for key in self.model.wake_streams().into_iter().filter(|_| has_news) {
            sent.events.extend(self.new_events(&key)?.into_iter().map(|line| (key.clone(), line)));
        }
        sent.webhooks.extend(self.receivers.iter().flat_map(Receiver::take));
        for webhook in &sent.webhooks {
            self.note(format_args!("webhook {}\n      {:?}", webhook.body, webhook.reply));
        }
        if let Some(fault) = self.fault {
            fault.deliveries(&mut sent);
        }
        self.model.learn_deliveries(sent)?;
        for (_, id) in self.subscriptions().into_iter().filter(|_| has_news) {
            self.exchange(&self.scope.request("GET", &id, &Value::Null))?;
        }
        Ok(())
    }

    pub(super) fn subscriptions(&self) -> Vec<Key> {
        self.model.subscriptions.keys().cloned().collect()
    }

    /// The messages of a wake stream after the model's tail.
    fn new_events(&mut self, key: &Key) -> Result<Vec<String>, String> {
        let mut events = Vec::new();
        let stream = self.model.streams.get(key).filter(|stream| !stream.has_ended());
        let Some(mut from) = stream.map(|stream| offset(stream.tail())) else { return Ok(events) };
        // Unlike a read, HEAD renews no TTL.
        let head = self.head(key)?;
        for _ in 0..EVENT_PAGES_MAX {
            if head.header("stream-next-offset") == Some(&from) {
                return Ok(events);
            }
            let mut ask = Ask::of_key(key);
            ask.query.push(("offset", from.clone()));
            ask.headers.push(("Accept", "application/vnd.headwater.frames".to_owned()));
            let page = self.send(&ask, &Expect::empty(200))?;
            let messages = frames(&page.body).ok_or("the wake stream is not readable")?;
            events.extend(messages.iter().map(|it| String::from_utf8_lossy(it).trim().to_owned()));
            page.header("stream-next-offset").unwrap_or_default().clone_into(&mut from);
        }
        Err(format!("{key:?} has too many new events"))
    }
}
