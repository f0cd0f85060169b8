//! A token works for ever: it gives the changes since, or the whole listing.

use std::collections::BTreeMap;
use std::thread;

use headwater_testkit::eventually;
use serde_json::Value;

use super::{Follower, feed, followers, next_token};
use crate::clock::manual_clock;
use crate::support::{Headwater, delete, get, post, put};

#[test]
fn a_token_can_be_used_again_and_after_a_restart() {
    let mut server = Headwater::start();
    for id in ["a1", "a2", "a3"] {
        server.write(id, "x");
    }
    let followers = followers(&server);
    server.write("a1", "x");
    server.send(delete("/demo/a2")).expect(204);
    for _ in 0..3 {
        for mut follower in followers.clone() {
            follower.gets(&server, &["-a2", "a1"]);
            follower.gets(&server, &[]);
        }
        server.restart();
    }
}

#[test]
fn max_listing_refuses_only_a_whole_listing_with_more_selected_streams() {
    let server = Headwater::start();
    let mut follower = Follower::from_now(&server, "max_listing=2");
    for id in ["a1", "a2", "b"] {
        server.write(id, "x");
    }
    follower.gets(&server, &["a1", "a2", "b"]);
    server.send(feed("max_listing=2&prefix=a")).expect(200);
    for live in ["", "&live=long-poll", "&live=sse"] {
        server.send(feed(&format!("max_listing=2{live}"))).problem(413, "TOO_MANY_STREAMS");
        server.send(feed(&format!("max_listing=x{live}"))).problem(400, "INVALID_QUERY");
    }
}

#[test]
fn a_purge_gives_the_whole_listing_only_to_buckets_in_which_a_stream_has_ended() {
    let server = Headwater::start();
    server.write("a1", "x");
    server.write("a2", "x");
    server.send(put("/other")).expect(201);
    server.send(put("/other/gone")).expect(201);
    let followers = followers(&server);
    let other = |after: &str| server.send(get(format!("/-/changes/other?after={after}"))).value();
    let before = other("now");
    server.send(delete("/other/gone")).expect(204);
    server.send(post("/-/purge")).expect(202);
    server.write("a3", "x");
    eventually("the name is erased", || other(next_token(&before))["complete"] == true);
    for mut follower in followers {
        follower.gets(&server, &["a3"]);
    }
}

#[test]
fn only_a_token_from_before_a_checkpoint_gives_the_whole_listing() {
    let mut server = Headwater::start();
    server.write("a1", "x");
    server.write("a2", "x");
    let older = followers(&server);
    server.send(delete("/demo/a2")).expect(204);
    let newer = followers(&server);
    server.restart_from_checkpoint();
    server.write("a3", "x");
    for (mut older, mut newer) in older.into_iter().zip(newer) {
        older.gets_all(&server, &["a1", "a3"]);
        newer.gets(&server, &["a3"]);
    }
}

#[test]
fn a_token_from_before_forgotten_deletions_gives_the_whole_listing() {
    let mut server = Headwater::start();
    server.write("a1", "x");
    let followers = followers(&server);
    // A shard remembers 256 deletions, and a name always has the same shard.
    for _ in 0..257 {
        server.send(put("/demo/a2")).expect(201);
        server.send(delete("/demo/a2")).expect(204);
    }
    server.restart();
    for mut follower in followers {
        follower.gets_all(&server, &["a1"]);
    }
}

#[test]
fn a_token_of_another_bucket_directory_or_the_future_gives_the_whole_listing() {
    let [server, other] = [(); 2].map(|()| Headwater::at(manual_clock()));
    server.write("a1", "x");
    server.send(put("/demo2")).expect(201);
    let of_bucket = next_token(&server.send(get("/-/changes/demo2")).value()).to_owned();
    let future = format!("{:f<32.16}", Follower::from_now(&server, "").after);
    for after in [of_bucket, Follower::from_now(&other, "").after, future] {
        Follower { query: "", after }.gets_all(&server, &["a1"]);
    }
}

#[test]
fn a_bucket_that_is_created_again_reveals_nothing_of_its_predecessor() {
    let mut server = Headwater::at(manual_clock());
    server.write("a1", "x");
    let followers = followers(&server);
    server.send(delete("/demo/a1")).expect(204);
    server.send(delete("/demo")).expect(204);
    server.send(put("/demo")).expect(201);
    server.write("a2", "x");
    for then in [|_: &mut _| {}, Headwater::restart, Headwater::restart_from_checkpoint] {
        then(&mut server);
        for mut follower in followers.clone() {
            follower.gets_all(&server, &["a2"]);
        }
    }
}

/// Updates a client's copy of the listing.
fn merge(copy: &mut BTreeMap<String, Value>, changes: &Value) {
    for stream in changes["streams"].as_array().unwrap() {
        copy.insert(stream["stream_id"].to_string(), stream.clone());
    }
    copy.retain(|_, stream| stream["status"] != "Deleted");
}

#[test]
fn a_follower_that_races_with_writers_ends_with_the_listing() {
    let server = &Headwater::start();
    let (mut follower, mut copy) = (Follower::from_now(server, ""), BTreeMap::new());
    let write = |writer| {
        for no in 0..40 {
            let id = format!("{writer}{no}");
            server.write(&id, "x");
            server.write(&id, "x");
            if no % 3 == 0 {
                server.send(delete(format!("/demo/{id}"))).expect(204);
            }
        }
    };
    thread::scope(|scope| {
        let writers = ["a", "b", "c"].map(|writer| scope.spawn(move || write(writer)));
        while writers.iter().any(|writer| !writer.is_finished()) {
            merge(&mut copy, &follower.poll(server));
        }
    });
    merge(&mut copy, &follower.poll(server));
    let mut listing = BTreeMap::new();
    merge(&mut listing, &server.send(feed("")).value());
    assert_eq!((copy.len(), copy), (3 * 26, listing));
}
