//! The worker that follows the change feed of a bucket, and compares its projection with the
//! listing. It keeps its token across restarts.

use headwater_plain_http::sse::{self, Parser};
use headwater_plain_http::{Lost, Request};
use serde_json::Value;

use crate::attempt::{Attempt, Failure, check_status, expect};
use crate::client::Client;
use crate::judge::RoundContext;
use crate::listing::{Listing, listing};
use crate::log::{Checked, breach};
use crate::rng::Rng;
use crate::world::World;

/// Number of events that are read from one SSE response.
const SSE_EVENTS: usize = 4;

/// The streams that a follower asks for.
#[derive(Debug, Clone, Copy)]
pub enum Selection {
    /// Those whose names begin with this.
    Prefix(&'static str),
    /// These.
    Streams(&'static [&'static str]),
}

impl Selection {
    fn contains(self, name: &str) -> bool {
        match self {
            Self::Prefix(prefix) => name.starts_with(prefix),
            Self::Streams(names) => names.contains(&name),
        }
    }
}

/// The worker.
#[derive(Debug)]
pub struct Follower {
    bucket: &'static str,
    selection: Selection,
    token: Option<String>,
    /// The listing according to the feed.
    projection: Listing,
}

impl Follower {
    /// A follower without a token.
    pub fn new(bucket: &'static str, selection: Selection) -> Self {
        Self { bucket, selection, token: None, projection: Listing::new() }
    }

    /// Works until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        // It skips some rounds, so that audits also use old tokens.
        if rng.one_in(5) {
            return;
        }
        round.repeat(&self.path(), |client| match rng.below(4) {
            0 => self.compare(round.world, client),
            1 => self.read_events(round),
            _ => self.poll(round.world, client, "&live=long-poll"),
        });
    }

    /// Checks that its token, even from before a restart, leads to the listing.
    pub fn audit(&mut self, world: &World, client: &mut Client) {
        let who = format!("{}, audit", self.request("").brief());
        let polled = self.poll(world, client, "");
        world.require(&who, polled.and_then(|()| self.compare(world, client)));
    }

    fn path(&self) -> String {
        let query = match self.selection {
            Selection::Prefix(prefix) => format!("prefix={prefix}"),
            Selection::Streams(names) => format!("stream={}", names.join("&stream=")),
        };
        format!("/-/changes/{}?{query}", self.bucket)
    }

    fn request(&self, live: &str) -> Request {
        let after = self.token.as_ref().map(|token| format!("&after={token}")).unwrap_or_default();
        Request::new("GET", format!("{}{after}{live}", self.path()))
    }

    fn poll(&mut self, world: &World, client: &mut Client, live: &str) -> Attempt {
        let changes = expect(client, &self.request(live), &[200])?.json();
        Ok(self.apply(world, &changes)?)
    }

    fn read_events(&mut self, round: &RoundContext<'_>) -> Attempt {
        let request = self.request("&live=sse");
        let broken = |error| Failure::lost(&request, &Lost::Unknown(error));
        let mut connection =
            round.addresses.connect().map_err(|lost| Failure::lost(&request, &lost))?;
        connection.send(&request).map_err(broken)?;
        check_status(&request, connection.receive_head().map_err(broken)?.0, &[200])?;
        let mut parser = Parser::default();
        for _ in 0..SSE_EVENTS {
            let event = match parser.next(&mut connection) {
                Ok(Some(event)) => event,
                Ok(None) => break,
                Err(sse::Error::Lost(error)) => return Err(broken(error)),
                Err(sse::Error::Malformed(what)) => return Err(Failure::Violation(what)),
            };
            self.apply(round.world, &serde_json::from_str(&event.data).unwrap_or_default())?;
        }
        Ok(())
    }

    fn compare(&mut self, world: &World, client: &mut Client) -> Attempt {
        let listed = listing(client, self.bucket)?;
        let mut changes = expect(client, &self.request(""), &[200])?.json();
        if self.check(&listed, &changes).is_err() {
            self.await_feed(client, &listed)?;
            changes = expect(client, &self.request(""), &[200])?.json();
            self.check(&listed, &changes)?;
        }
        Ok(self.apply(world, &changes)?)
    }

    /// A listing can be ahead of the feed by one commit, and by expiries that are not logged yet.
    /// HEAD logs an expiry, and two more commits bring it into the feed.
    fn await_feed(&self, client: &mut Client, listed: &Listing) -> Attempt {
        for name in self.projection.keys().filter(|name| !listed.contains_key(*name)) {
            let head = Request::new("HEAD", format!("/{}/{name}", self.bucket));
            expect(client, &head, &[200, 404, 410])?;
        }
        for method in ["PUT", "POST", "POST"] {
            let write = Request::new(method, "/v1/stream/barrier").body("text/plain", vec![b'.']);
            expect(client, &write, &[200, 201, 204])?;
        }
        Ok(())
    }

    /// Updates the projection and the token from an answer of the feed.
    fn apply(&mut self, world: &World, changes: &Value) -> Checked {
        let Some(token) = changes["next"].as_str() else {
            return breach!("an answer has no token: {changes}");
        };
        self.token = Some(token.to_owned());
        if changes["complete"] == true {
            self.projection.clear();
        } else {
            world.count("changes", entries(changes).count() as u64);
        }
        for (name, entry) in entries(changes) {
            if entry["status"] == "Deleted" {
                self.projection.remove(name);
            } else {
                self.projection.insert(name.to_owned(), entry.clone());
            }
        }
        Ok(())
    }

    /// Checks that a poll after a listing has each stream in which listing and projection differ.
    /// This also holds while other workers write.
    fn check(&self, listed: &Listing, changes: &Value) -> Checked {
        if changes["complete"] == true {
            return Ok(());
        }
        if let Some(name) = self.projection.keys().find(|name| !self.selection.contains(name)) {
            return breach!("the feed had {name}, which is not selected");
        }
        let selected = listed.keys().filter(|name| self.selection.contains(name));
        for name in selected.chain(self.projection.keys()) {
            let [is, was] = [listed, &self.projection].map(|all| comparable(all.get(name)));
            if is != was && entries(changes).all(|(changed, _)| changed != name) {
                return breach!(
                    "missed change: {name} is listed as {is}, and the feed had {was}. \
                     The poll after {:?} has returned {changes}",
                    self.token
                );
            }
        }
        Ok(())
    }
}

fn entries(changes: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let all = changes["streams"].as_array().into_iter().flatten();
    all.map(|entry| (entry["stream_id"].as_str().unwrap_or_default(), entry))
}

/// An entry without the one member that can differ without a change of the stream.
fn comparable(entry: Option<&Value>) -> Value {
    let mut entry = entry.cloned().unwrap_or_default();
    if let Some(members) = entry.as_object_mut() {
        members.remove("retention_waits_for");
    }
    entry
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// An answer with names and statuses.
    fn answer(complete: bool, streams: &[(&str, &str)]) -> Value {
        let streams = streams.iter().map(|(id, status)| json!({"stream_id": id, "status": status}));
        json!({"next": "t", "complete": complete, "streams": streams.collect::<Value>()})
    }

    /// Checks a follower that has seen `s1` open, and then `earlier`.
    fn check(earlier: &Value, listed: &[(&str, &str)], later: &[(&str, &str)]) -> Checked {
        let (world, mut follower) = (World::new(0), Follower::new("b", Selection::Prefix("s")));
        follower.apply(&world, &answer(true, &[("s1", "Open")]))?;
        follower.apply(&world, earlier)?;
        let listed = answer(true, listed);
        let listed = entries(&listed).map(|(name, entry)| (name.to_owned(), entry.clone()));
        follower.check(&listed.collect(), &answer(false, later))
    }

    #[test]
    fn a_missed_creation_change_or_deletion_is_found() {
        let nothing = answer(false, &[]);
        for (listed, change) in [
            (&[("s1", "Open"), ("s2", "Open")][..], ("s2", "Open")),
            (&[("s1", "Closed")], ("s1", "Closed")),
            (&[], ("s1", "Deleted")),
        ] {
            assert!(check(&nothing, listed, &[]).unwrap_err().0.contains("missed change"));
            assert_eq!(check(&answer(false, &[change]), listed, &[]), Ok(()));
            assert_eq!(check(&nothing, listed, &[change]), Ok(()));
        }
    }

    #[test]
    fn a_whole_listing_replaces_the_projection() {
        assert_eq!(check(&answer(true, &[]), &[], &[]), Ok(()));
        assert!(check(&answer(true, &[]), &[("s1", "Open")], &[]).is_err());
    }

    #[test]
    fn only_selected_streams_are_expected() {
        let other = [("other", "Open")];
        assert_eq!(check(&answer(true, &[]), &other, &[]), Ok(()));
        assert!(check(&answer(true, &other), &other, &[]).is_err());
    }
}
