//! Compares the wake events and webhooks of the server with those that are due: none may be
//! missing, and there may be no other.

use serde_json::{Value, json};

use super::Subscription;
use super::wake::{Event, is_readable};
use crate::ask::ANY;
use crate::check::covers;
use crate::json::text;
use crate::model::{Key, Live, Model, live};
use crate::receiver::{Reply, Webhook};

/// What the server has sent since it was last idle.
#[derive(Debug, Default)]
pub struct Deliveries {
    /// Wake stream and text of each event, in the order of each stream.
    pub events: Vec<(Key, String)>,
    /// The webhook requests.
    pub webhooks: Vec<Webhook>,
}

/// A wake event that is due.
struct DueEvent {
    subscription: Key,
    wake_stream: Key,
    /// The pending streams, of which the event names one.
    pending: Vec<String>,
    /// The event, except for that name.
    json: Value,
    is_secondary: bool,
}

impl DueEvent {
    fn is(&self, (stream, line): &(Key, String)) -> bool {
        let event: Value = serde_json::from_str(line).unwrap_or_default();
        *stream == self.wake_stream
            && covers(&event, &self.json)
            && self.pending.iter().any(|name| event["stream"] == *name)
    }
}

impl Model {
    /// The wake streams of all subscriptions, each once.
    pub fn wake_streams(&self) -> Vec<Key> {
        let all = self.subscriptions.iter();
        let mut keys: Vec<Key> = all
            .filter_map(|(key, it)| Some((key.0.clone(), it.wake_stream()?.to_owned())))
            .collect();
        keys.sort();
        keys.dedup();
        keys
    }

    /// Does the background work of all subscriptions, and checks that the server has sent the same.
    pub fn learn_deliveries(&mut self, mut sent: Deliveries) -> Result<(), String> {
        // An event can make the subscribers of its wake stream pending.
        loop {
            let due = self.due_events();
            if due.is_empty() {
                break;
            }
            self.append_events(due, &mut sent.events)?;
        }
        for (key, subscription) in &mut self.subscriptions {
            let live = live(&self.streams, &key.0);
            while subscription.advance(&live, self.now, &mut self.coverage) {
                let Some(wanted) = subscription.next_webhook(key, &live, self.now) else {
                    continue;
                };
                let at = sent.webhooks.iter().position(|it| it.body["subscription_id"] == key.1);
                let webhook = sent.webhooks.remove(at.ok_or(format!("no webhook {wanted}"))?);
                if !covers(&webhook.body, &wanted)
                    || subscription.config["webhook"]["url"] != webhook.url
                {
                    return Err(format!("the webhook is not {wanted}, or has another URL"));
                }
                subscription.learn_streams(&webhook.body["streams"])?;
                self.coverage.count("webhook is retried", wanted["wake_id"] != ANY);
                self.coverage
                    .count("webhook reports a gap", webhook.body.to_string().contains("discarded"));
                subscription.apply_reply(webhook, &live, self.now);
            }
            subscription.pool.turn += 1;
        }
        let is_all = sent.events.is_empty() && sent.webhooks.is_empty();
        if is_all { Ok(()) } else { Err(format!("no wake is due for {sent:?}")) }
    }

    fn due_events(&mut self) -> Vec<DueEvent> {
        let (mut due, all_wake_streams) = (Vec::new(), self.wake_streams());
        for (key, subscription) in &mut self.subscriptions {
            let live = live(&self.streams, &key.0);
            let in_bucket = all_wake_streams.iter().filter(|it| it.0 == key.0);
            let wake_streams: Vec<_> = in_bucket.map(|it| it.1.clone()).collect();
            subscription.note_changes(&live, &wake_streams);
            let is_due = subscription.advance(&live, self.now, &mut self.coverage);
            let Some(name) = subscription.wake_stream().filter(|_| is_due) else { continue };
            let wake_stream = (key.0.clone(), name.to_owned());
            if !subscription.has_pending() {
                subscription.reset();
                continue;
            }
            subscription.begin_wake();
            let json = json!({
                "type": "wake",
                "subscription_id": key.1,
                "stream": ANY,
                "generation": subscription.generation,
                "ts": self.now,
            });
            let pending: Vec<_> =
                subscription.pending_streams(&live).into_keys().map(str::to_owned).collect();
            let is_secondary = pending.iter().all(|name| wake_streams.contains(name));
            due.push(DueEvent {
                subscription: key.clone(),
                wake_stream,
                pending,
                json,
                is_secondary,
            });
        }
        due
    }

    /// The server chooses the order of events that are due together, and so which of them the
    /// quota refuses.
    fn append_events(
        &mut self,
        mut due: Vec<DueEvent>,
        sent: &mut Vec<(Key, String)>,
    ) -> Result<(), String> {
        due.sort_by_key(|event| sent.iter().position(|it| event.is(it)).unwrap_or(usize::MAX));
        let was_possible: Vec<_> = due.iter().map(|it| self.takes_event(&it.wake_stream)).collect();
        for (event, was_possible) in due.iter().zip(was_possible) {
            let appended = match sent.iter().position(|it| event.is(it)) {
                Some(at) if was_possible => Some(self.append_event(event, sent.remove(at).1)),
                _ if self.takes_event(&event.wake_stream) => {
                    return Err(format!("no wake event {}", event.json));
                }
                _ => None,
            };
            self.coverage.count("wake event fails", appended.is_none());
            let subscription = self.subscriptions.get_mut(&event.subscription).expect("it is due");
            subscription.begin_wake().event = appended;
            match appended {
                Some(_) => subscription.succeed(),
                None => subscription.fail(self.now),
            }
        }
        Ok(())
    }

    fn takes_event(&self, key: &Key) -> bool {
        self.streams.get(key).is_some_and(|stream| !stream.deleted && !stream.closed)
            && self
                .limits_of(&key.0)
                .bucket_bytes
                .is_none_or(|max| self.used_bytes(&key.0) < 2 * max)
    }

    fn append_event(&mut self, event: &DueEvent, line: String) -> Event {
        let stream = self.streams.get_mut(&event.wake_stream).expect("it takes events");
        let offset = stream.tail();
        stream.messages.push((line + "\n").into_bytes());
        stream.written_at = self.now;
        stream.renew(self.now, true);
        self.coverage.count("wake event is secondary", event.is_secondary);
        if event.is_secondary {
            let start =
                if stream.secondary.end == offset { stream.secondary.start } else { offset };
            stream.secondary = start..stream.tail();
        }
        Event { stream: stream.id, offset, at: self.now }
    }
}

impl Subscription {
    /// The body of a due webhook. `None` if nothing is pending any more.
    fn next_webhook(&mut self, key: &Key, live: &Live<'_>, now: u64) -> Option<Value> {
        self.wake.take_if(|wake| wake.announced.values().any(|it| !is_readable(live, it.0, it.1)));
        let is_retry = self.wake.is_some();
        match (self.has_pending(), is_retry) {
            (true, false) => self.begin_lease(live, None, now),
            (false, true) => self.reset(),
            _ => {}
        }
        let mut body = json!({
            "subscription_id": key.1,
            "wake_id": if is_retry { text(&self.lease["wake_id"]) } else { ANY },
            "generation": self.generation,
            "streams": self.expected_streams(live),
            "callback_url": ANY,
            "callback_token": ANY,
        });
        if !key.0.is_empty() {
            body["bucket_id"] = key.0.as_str().into();
        }
        self.has_pending().then_some(body)
    }

    fn apply_reply(&mut self, webhook: Webhook, live: &Live<'_>, now: u64) {
        self.lease = webhook.body;
        match webhook.reply {
            Reply::Accepted => self.succeed(),
            Reply::Failed => self.fail(now),
            Reply::Done => {
                for (name, (id, tail)) in self.wake.take().unwrap_or_default().announced {
                    if self.links(&name) && *self.cursors.get(&id).unwrap_or(&0) < tail {
                        self.cursors.insert(id, tail);
                    }
                }
                self.reset();
                self.find_pending(live);
            }
        }
    }
}
