//! The workers of subscriptions: webhook receivers on loopback, and pull-wake workers. They act
//! only on wakes, so a lost wake leaves a cursor before its tail.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

use headwater_plain_http::{Connection, Request};
use serde_json::{Value, json};

use super::cursor::Cursor;
use super::{BUCKET, EventStreams, Link, PREFIX, SUBSCRIPTIONS, WAKE_STREAMS, subscription_path};
use crate::attempt::{Attempt, expect};
use crate::client::Client;
use crate::judge::RoundContext;
use crate::log::{Checked, breach};
use crate::rng::Rng;
use crate::world::World;

/// The shortest lease that the server allows.
const LEASE_MS: u64 = 1000;

/// Each kind of failure happens once in this many wakes. It delays the next wake by a second.
const WAKES_A_FAILURE: u64 = 40;

const DONE: &str = r#"{"done":true}"#;

/// The worker.
#[derive(Debug)]
pub struct Subscriber<'a> {
    streams: &'a EventStreams,
    /// The number of its subscription.
    no: usize,
    source: Source,
    /// A wake that is answered only after its end: on its connection, or else by an ack.
    late: Option<(Wake, Option<Connection>)>,
}

/// Where wakes come from.
#[derive(Debug)]
enum Source {
    Webhook(TcpListener, SocketAddr),
    WakeStream { name: &'static str, offset: u64 },
}

/// A webhook, or the answer to a claim.
#[derive(Debug)]
struct Wake {
    id: String,
    generation: u64,
    token: String,
    pending: Vec<Link>,
}

impl<'a> Subscriber<'a> {
    /// A receiver for each webhook, and a worker for each wake stream. The first wake stream has a
    /// second worker, which competes for claims.
    pub fn all(streams: &'a EventStreams) -> io::Result<Vec<Self>> {
        let new = |no: usize| {
            let source = if let Some(name) = WAKE_STREAMS.get(no) {
                Source::WakeStream { name, offset: 0 }
            } else {
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
                listener.set_nonblocking(true)?;
                let address = listener.local_addr()?;
                Source::Webhook(listener, address)
            };
            Ok(Self { streams, no, source, late: None })
        };
        (0..SUBSCRIPTIONS).chain([0]).map(new).collect()
    }

    /// Creates its subscription.
    pub fn subscribe(&self, client: &mut Client) -> Attempt {
        let mut body = match &self.source {
            Source::Webhook(_, address) => {
                json!({"type": "webhook", "webhook": {"url": format!("http://{address}/")}})
            }
            Source::WakeStream { name, .. } => {
                expect(client, &Request::new("PUT", format!("/{BUCKET}/{name}")), &[200, 201])?;
                json!({"type": "pull-wake", "wake_stream": name})
            }
        };
        body["pattern"] = format!("{PREFIX}*").into();
        body["lease_ttl_ms"] = LEASE_MS.into();
        let request = Request::new("PUT", subscription_path(self.no)).json(&body);
        expect(client, &request, &[200, 201]).map(drop)
    }

    /// Works until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        round.repeat(&subscription_path(self.no), |client| match &self.source {
            Source::Webhook(listener, _) => match Connection::accept(listener) {
                Ok((connection, body)) => {
                    self.receive(round.world, client, connection, &body, &mut rng)
                }
                Err(_none_or_cut_off) => Ok(()),
            },
            &Source::WakeStream { name, offset } => {
                self.pull(round.world, client, name, offset, &mut rng)
            }
        });
    }

    fn receive(
        &mut self,
        world: &World,
        client: &mut Client,
        connection: Connection,
        body: &[u8],
        rng: &mut Rng,
    ) -> Attempt {
        world.count("webhook wakes", 1);
        let wake = self.woken(&serde_json::from_slice(body).unwrap_or_default())?;
        self.answer_late(client, &wake)?;
        match rng.below(WAKES_A_FAILURE) {
            0 => connection.respond("500 Internal Server Error", DONE),
            1 => self.late = Some((wake, Some(connection))),
            _ if rng.one_in(2) => {
                self.record(&wake.pending, Cursor::sending);
                connection.respond("200 OK", DONE);
            }
            _ => {
                connection.respond("202 Accepted", "");
                self.process(client, wake, rng)?;
            }
        }
        Ok(())
    }

    /// Waits for events, and claims. Events are read again until their claim has a response.
    fn pull(
        &mut self,
        world: &World,
        client: &mut Client,
        name: &'static str,
        offset: u64,
        rng: &mut Rng,
    ) -> Attempt {
        let path = format!("/{BUCKET}/{name}?offset={offset:020}&live=long-poll");
        let events = expect(client, &Request::new("GET", path), &[200, 204])?.body;
        if events.is_empty() {
            return Ok(());
        }
        let claim = self.post("claim").json(&json!({"worker": "torture"}));
        let claimed = expect(client, &claim, &[200, 409])?;
        self.source = Source::WakeStream { name, offset: offset + events.len() as u64 };
        if claimed.status == 409 {
            return Ok(());
        }
        world.count("pull wakes", 1);
        let wake = self.woken(&claimed.json())?;
        self.answer_late(client, &wake)?;
        if rng.one_in(8) {
            return expect(client, &wake.fenced(self.post("release"), json!({})), &[204, 409])
                .map(drop);
        }
        self.process(client, wake, rng)
    }

    /// Checks the tails and cursors of a wake. It can be old, even from before a restart.
    fn woken(&self, body: &Value) -> Checked<Wake> {
        let token = body["token"].as_str().or(body["callback_token"].as_str());
        let (Some(id), Some(generation), Some(token)) =
            (body["wake_id"].as_str(), body["generation"].as_u64(), token)
        else {
            return breach!("invalid wake: {body}");
        };
        let mut pending = Link::all_of(body)?;
        for link in &pending {
            self.streams.check(&link.name, |stream| {
                stream.reached(link.tail)?;
                stream.cursors[self.no].observed(0, link.cursor)
            })?;
        }
        pending.retain(|link| link.cursor < link.tail);
        Ok(Wake { id: id.to_owned(), generation, token: token.to_owned(), pending })
    }

    /// Answers a wake that has ended before `next`. This must not move a cursor.
    fn answer_late(&mut self, client: &mut Client, next: &Wake) -> Attempt {
        match self.late.take_if(|(late, _)| late.generation < next.generation) {
            Some((_, Some(connection))) => connection.respond("200 OK", DONE),
            // The status is 401 once the token is an hour old.
            Some((late, None)) => drop(expect(client, &self.ack(&late, true), &[401, 409])?),
            None => {}
        }
        Ok(())
    }

    /// Acknowledges all of a wake or a part, or lets its lease end.
    fn process(&mut self, client: &mut Client, mut wake: Wake, rng: &mut Rng) -> Attempt {
        if rng.one_in(WAKES_A_FAILURE) {
            self.late = Some((wake, None));
            return Ok(());
        }
        if rng.one_in(4) {
            for link in &mut wake.pending {
                let offset = rng.within(link.readable_from, link.tail);
                self.streams.update(&link.name, |stream| link.tail = stream.round_down(offset));
            }
        }
        let done = !rng.one_in(4);
        self.record(&wake.pending, Cursor::sending);
        // The lease may have ended. A stream that a rule has deleted is skipped.
        let answer = expect(client, &self.ack(&wake, done), &[200, 409])?;
        let is_applied = answer.status == 200;
        let skipped = answer.json()["skipped"].as_array().cloned().unwrap_or_default();
        let (applied, refused): (Vec<_>, _) = std::mem::take(&mut wake.pending)
            .into_iter()
            .partition(|link| is_applied && !skipped.iter().any(|name| *name == link.name));
        self.record(&applied, Cursor::confirmed);
        self.record(&refused, Cursor::refused);
        if !(done && is_applied) {
            expect(client, &self.ack(&wake, true), &[200, 409])?;
        }
        Ok(())
    }

    /// Records something about the acks of these streams.
    fn record(&self, links: &[Link], record: fn(&mut Cursor, u64)) {
        for Link { name, tail, .. } in links {
            self.streams.update(name, |stream| record(&mut stream.cursors[self.no], *tail));
        }
    }

    /// Does not use `callback_url`, which has the port of the first round.
    fn ack(&self, wake: &Wake, done: bool) -> Request {
        let verb = if matches!(self.source, Source::Webhook(..)) { "callback" } else { "ack" };
        let ack =
            |link: &Link| json!({"stream": link.name, "offset": format!("{:020}", link.tail)});
        let acks: Value = wake.pending.iter().map(ack).collect();
        wake.fenced(self.post(verb), json!({"acks": acks, "done": done}))
    }

    fn post(&self, verb: &str) -> Request {
        Request::new("POST", format!("{}/{verb}", subscription_path(self.no)))
    }
}

impl Wake {
    /// Adds the body to a request, with the id, the generation and the token of this wake.
    fn fenced(&self, request: Request, mut body: Value) -> Request {
        body["wake_id"] = self.id.as_str().into();
        body["generation"] = self.generation.into();
        request.header("Authorization", format!("Bearer {}", self.token)).json(&body)
    }
}
