//! The feed by long-poll and SSE.

use std::time::{Duration, Instant};

use headwater_server::config::Config;

use super::{Follower, event, feed, followers, ids, next_token};
use crate::metrics::reaches;
use crate::support::{Connection, Headwater, LONG_POLL, Sse, delete};

pub(crate) const LONG_POLLS: &str = "headwater_live_readers{kind=\"long_poll\"}";

/// No timer of the server ends a wait before the test fails.
pub(crate) fn no_timeouts(config: &mut Config) {
    let long = Duration::from_mins(5);
    (config.long_poll_timeout, config.sse_max_duration, config.sse_keep_alive) = (long, long, long);
}

/// A long-poll that the server has received, and an SSE response after its first event.
pub(super) fn waiting(
    server: &Headwater,
    Follower { query, after }: &Follower,
) -> (Connection, Sse) {
    let mut poll = server.connect();
    poll.send(&feed(&format!("{query}&after={after}&live=long-poll")));
    reaches(server, LONG_POLLS, 1.0);
    let mut sse = server.sse(&format!("/-/changes/demo?{query}&after={after}&live=sse"));
    assert!(ids(&event(&mut sse)).is_empty());
    (poll, sse)
}

#[test]
fn live_followers_wait_for_a_change_of_their_selection() {
    let server = Headwater::with(no_timeouts);
    for query in ["prefix=a", "stream=a1"] {
        let (mut poll, mut sse) = waiting(&server, &Follower::from_now(&server, query));
        server.write("b", "x");
        server.write("a1", "x");
        assert_eq!(ids(&poll.answer("GET").expect(200).value()), ["a1"]);
        assert_eq!(ids(&event(&mut sse)), ["a1"]);
        server.send(delete("/demo/a1")).expect(204);
        assert_eq!(ids(&event(&mut sse)), ["-a1"]);
    }
}

#[test]
fn a_long_poll_does_not_wait_with_changes_or_an_empty_listing() {
    let server = Headwater::with(no_timeouts);
    let listing = server.send(feed("live=long-poll")).expect(200).value();
    server.write("a", "x");
    Follower { query: "live=long-poll", after: next_token(&listing).into() }.gets(&server, &["a"]);
}

#[test]
fn a_long_poll_ends_at_its_timeout_with_a_new_token() {
    let server = Headwater::start();
    let after = Follower::from_now(&server, "prefix=a").after;
    let mut follower = Follower { query: "prefix=a&live=long-poll", after: after.clone() };
    server.write("b", "x");
    let began = Instant::now();
    follower.gets(&server, &[]);
    assert!(began.elapsed() >= LONG_POLL / 2);
    assert_ne!(follower.after, after);
}

#[test]
fn the_id_of_an_event_is_its_token_and_replaces_after() {
    let server = Headwater::with(no_timeouts);
    let request = feed(&format!("live=sse&after={}", Follower::from_now(&server, "").after));
    server.write("a", "x");
    let mut sse = Sse::open_with(server.connect(), &request);
    let first = event(&mut sse);
    assert!(sse.raw.ends_with(format!("\nid:{}\n\n", next_token(&first)).as_bytes()));
    server.write("b%0A%0Aid:1", "x");
    let resumed = request.header("Last-Event-ID", next_token(&first));
    assert_eq!(ids(&event(&mut Sse::open_with(server.connect(), &resumed))), ["b\n\nid:1"]);
}

#[test]
fn an_idle_sse_response_has_empty_events_until_its_time_is_over() {
    let mut server = Headwater::with(|config| config.sse_keep_alive = Duration::from_millis(200));
    let target = "/-/changes/demo?live=sse&after=now";
    let mut lasting = server.sse(target);
    let mut events = vec![lasting.next().unwrap(), lasting.next().unwrap()];
    drop(lasting);
    server.restart_with(|config| config.sse_max_duration = Duration::from_secs(2));
    let mut sse = server.sse(target);
    events.extend(std::iter::from_fn(|| sse.next()).take(20));
    assert!(events.len() < 2 + 20, "{events:?}");
    assert!(events.iter().all(|event| event.data.ends_with(r#""streams":[]}"#)));
}

#[test]
fn live_followers_end_with_their_bucket() {
    let server = Headwater::with(no_timeouts);
    let (mut poll, mut sse) = waiting(&server, &followers(&server)[2]);
    server.send(delete("/demo")).expect(204);
    poll.answer("GET").problem(404, "BUCKET_NOT_FOUND");
    sse.ends();
}

#[test]
fn live_followers_end_cleanly_when_the_server_stops() {
    let mut server = Headwater::with(|config| {
        no_timeouts(config);
        config.drain_timeout = Duration::from_secs(10);
    });
    let (mut poll, mut sse) = waiting(&server, &Follower::from_now(&server, ""));
    server.restart();
    sse.ends();
    let after = next_token(&poll.answer("GET").expect(200).value()).to_owned();
    server.write("a", "x");
    Follower { query: "", after }.gets(&server, &["a"]);
}

#[test]
fn followers_count_as_live_readers_until_they_leave() {
    let server = Headwater::with(|config| {
        no_timeouts(config);
        config.limits.live_readers_max = Some(2);
    });
    let both = waiting(&server, &Follower::from_now(&server, ""));
    server.send(feed("live=sse")).problem(503, "OVERLOADED");
    server.send(feed("")).expect(200);
    drop(both);
    reaches(&server, LONG_POLLS, 0.0);
    reaches(&server, "headwater_live_readers{kind=\"sse\"}", 0.0);
}
