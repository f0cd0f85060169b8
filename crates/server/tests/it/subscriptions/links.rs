//! Which streams a subscription has, and where their cursors start (§25.2).

use super::{BASE_SUB, SUB, pending_pull, pull, ranges, start, wake_events, with};
use crate::clock::MINUTE;
use crate::metrics::reaches;
use crate::support::{column, delete, put};

#[test]
fn existing_streams_start_at_their_tail_and_later_ones_at_their_beginning() {
    let (server, _) = start();
    for id in ["a-old", "b-old", "c-old"] {
        server.write(id, "one");
    }
    SUB.create(&server, &with(pull("a-*"), "streams", ["b-old", "b-new"]));
    server.send(SUB.link(&["c-old", "c-new"])).expect(204);
    server.send(SUB.claim_by("w")).problem(409, "NO_PENDING_WORK");
    for id in ["a-new", "b-new", "c-new", "unlinked"] {
        server.write(id, "x");
    }
    assert_eq!(
        ranges(&SUB.claim(&server)),
        ["a-new -1..1", "a-old 3..3", "b-new 0..1", "b-old 3..3", "c-new 0..1", "c-old 3..3"]
    );
}

#[test]
fn one_star_matches_within_a_segment_and_two_match_any_number_of_segments() {
    let (server, _) = start();
    let paths = ["e", "e/a", "e/a/log", "ex", "log"].map(|path| format!("/v1/stream/{path}"));
    server.create_all(paths.iter().map(|path| put(path).text("")));
    for (pattern, expected) in
        [("e/*", "e/a"), ("e/**", "e e/a e/a/log"), ("**/log", "e/a/log log"), ("e*", "e ex")]
    {
        BASE_SUB.create(&server, &pull(pattern));
        server.write("e", "in a bucket");
        for path in &paths {
            server.append(path, "text/plain", "x");
        }
        assert_eq!(column(&BASE_SUB.claim(&server)["streams"], "path").join(" "), expected);
        server.send(delete(BASE_SUB.0)).expect(204);
    }
}

#[test]
fn a_stream_keeps_its_cursor_while_it_is_named_or_matches() {
    let (server, _) = pending_pull();
    SUB.finish(&server, &SUB.claim(&server), &[("a", 3)]);
    server.write("a", "two");
    for (request, link_type) in [(SUB.link(&["a"]), "explicit"), (SUB.unlink("a"), "glob")] {
        for _ in 0..2 {
            server.send(request.clone()).expect(204);
            assert_eq!(SUB.ranges(&server), ["a 3..6"]);
            assert_eq!(column(&SUB.show(&server)["streams"], "link_type"), [link_type]);
        }
    }
}

#[test]
fn an_unlinked_stream_is_not_pending_and_is_linked_again_at_its_tail() {
    let (server, _) = start();
    server.create("/v1/stream/a/b", "text/plain", "");
    BASE_SUB.create(&server, &pull("none"));
    for (spelling, range) in [("a/b", "a/b 0..1"), ("a%2Fb", "a/b 1..2")] {
        server.send(BASE_SUB.link(&["a/b"])).expect(204);
        server.append("/v1/stream/a/b", "text/plain", "x");
        assert_eq!(BASE_SUB.ranges(&server), [range]);
        server.send(BASE_SUB.unlink(spelling)).expect(204);
        assert!(BASE_SUB.ranges(&server).is_empty());
        server.send(BASE_SUB.claim_by("w")).problem(409, "NO_PENDING_WORK");
    }
}

#[test]
fn a_stream_that_is_created_again_starts_at_its_beginning() {
    let (server, _) = start();
    server.write("a", "long");
    server.write("b", "long");
    SUB.create(&server, &with(pull("a*"), "streams", ["b"]));
    server.send(delete("/demo/a")).expect(204);
    server.send(delete("/demo/b")).expect(204);
    assert_eq!(SUB.ranges(&server), ["b 0..0"]);
    server.write("a", "x");
    server.write("b", "x");
    assert_eq!(ranges(&SUB.claim(&server)), ["a -1..1", "b 0..1"]);
}

#[test]
fn streams_that_expire_or_are_only_held_by_forks_lose_their_links() {
    let (server, clock) = start();
    server.send(put("/demo/a-expires").header("Stream-TTL", 1).text("x")).expect(201);
    server.write("a-held", "x");
    server.send(put("/demo/fork").header("Stream-Forked-From", "/demo/a-held")).expect(201);
    SUB.create(&server, &pull("a-*"));
    server.write("a-held", "pending");
    reaches(&server, "headwater_subscription_links", 2.0);
    server.send(delete("/demo/a-held")).expect(204);
    clock.pass(MINUTE);
    reaches(&server, "headwater_subscription_links", 0.0);
    server.send(SUB.claim_by("w")).problem(409, "NO_PENDING_WORK");
}

#[test]
fn a_subscription_does_not_wake_itself() {
    let (server, _) = pending_pull();
    wake_events(&server, 1);
    server.send(SUB.link(&["b", "wakes"])).problem(400, "INVALID_REQUEST");
    assert!(!SUB.finish(&server, &SUB.claim(&server), &[("a", 3)]));
    assert_eq!(SUB.ranges(&server), ["a 3..3"]);
}
