//! The change feed (`protocol.md` §24). This file has what its tests share.

mod filters;
pub(crate) mod live;
mod members;
mod polls;
mod scopes;
mod tokens;

use serde_json::Value;

use crate::support::{Headwater, Request, Sse, column, get};

fn feed(query: &str) -> Request {
    get(format!("/-/changes/demo?{query}"))
}

/// The streams of an answer, sorted, with `-` before those that are gone, and `~` before those
/// that do not match.
fn ids(changes: &Value) -> Vec<String> {
    let [ids, states] = ["stream_id", "status"].map(|member| column(&changes["streams"], member));
    let marked = |(id, state): (&str, &str)| match state {
        "Deleted" => format!("-{id}"),
        "Unmatched" => format!("~{id}"),
        _ => id.to_owned(),
    };
    let mut ids: Vec<_> = ids.into_iter().zip(states).map(marked).collect();
    ids.sort();
    ids
}

fn next_token(changes: &Value) -> &str {
    changes["next"].as_str().unwrap()
}

/// The data of the next event.
#[track_caller]
fn event(sse: &mut Sse) -> Value {
    let event = sse.next().unwrap();
    assert_eq!(event.name, "changes");
    serde_json::from_str(&event.data).unwrap()
}

/// A client that keeps its token from one poll to the next.
#[derive(Clone)]
struct Follower {
    query: &'static str,
    after: String,
}

impl Follower {
    fn from_now(server: &Headwater, query: &'static str) -> Self {
        let mut follower = Self { query, after: "now".into() };
        follower.gets(server, &[]);
        follower
    }

    #[track_caller]
    fn poll(&mut self, server: &Headwater) -> Value {
        let request = feed(&format!("{}&after={}", self.query, self.after));
        let changes = server.send(request).expect(200).value();
        next_token(&changes).clone_into(&mut self.after);
        changes
    }

    /// Checks that exactly these streams have changed.
    #[track_caller]
    fn gets(&mut self, server: &Headwater, expected: &[&str]) -> Value {
        let changes = self.poll(server);
        assert_eq!(ids(&changes), expected, "{}", self.query);
        assert_eq!(changes["complete"], false, "{}", self.query);
        changes
    }

    /// Checks that the answer is the whole listing, and that its token is usable.
    #[track_caller]
    fn gets_all(&mut self, server: &Headwater, expected: &[&str]) {
        let changes = self.poll(server);
        assert_eq!(ids(&changes), expected, "{}", self.query);
        assert_eq!(changes["complete"], true, "{}", self.query);
        self.gets(server, &[]);
    }
}

/// A follower of each kind of selection. All of them select the streams `a1`, `a2` and `a3`.
fn followers(server: &Headwater) -> [Follower; 3] {
    ["", "prefix=a", "stream=a1&stream=a2&stream=a3"].map(|query| Follower::from_now(server, query))
}
