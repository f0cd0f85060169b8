//! Leases outlive the process, and only the first pool raises the stored format.

use super::{
    LEASE, LEASED, SUB, ack, claim, config, finish, heartbeat, leased, next_wake, pending,
    server_with, streams,
};
use crate::clock::{HOUR, SECOND};
use crate::metrics::reaches;
use crate::subscriptions::{Subscription, pull, with};
use crate::support::{Headwater, RESTARTS, delete, put};

#[test]
fn a_restart_gives_each_lease_its_whole_duration_again() {
    for restart in RESTARTS {
        let (mut server, clock) = pending(&["in.alive", "in.dead", "in.done"]);
        let [alive, dead, done] = claim(&server);
        finish(&server, &done, Some(3));
        server.restart_after(|| clock.pass(HOUR));
        restart(&mut server);
        clock.pass(LEASE - SECOND);
        SUB.heartbeat(&server, &alive).expect(200);
        assert_eq!(SUB.show(&server)["leased_streams"], 2);
        claim::<0>(&server);
        server.send(leased(put("/demo/a").text(""), &dead)).expect(201);
        server.send(leased(put("/demo/b").text(""), &done)).problem(409, "FENCED");
        clock.pass(SECOND);
        let next = next_wake(&server);
        assert_eq!(next["generation"], 4);
        assert_eq!(streams(&[next]), ["in.dead -1..3"]);
        server.send(ack(&alive, Some(3), true)).expect(200);
    }
}

#[test]
fn a_lease_of_a_deleted_stream_outlasts_a_restart() {
    for restart in RESTARTS {
        let (mut server, clock) = pending(&["in.a"]);
        let [wake] = claim(&server);
        server.send(delete("/demo/in.a")).expect(204);
        server.write("in.a", "a new one");
        restart(&mut server);
        assert_eq!(SUB.show(&server)["pending_streams"], 1);
        claim::<0>(&server);
        server.send(heartbeat(&wake)).expect(200);
        clock.pass(LEASE);
        reaches(&server, LEASED, 0.0);
        assert_eq!(claim::<1>(&server)[0]["attempt"], 1);
    }
}

fn manifest_version(server: &Headwater) -> u8 {
    std::fs::read(server.config().data_dir.join("MANIFEST")).unwrap()[8]
}

#[test]
fn only_the_creation_of_a_pool_raises_the_manifest_and_nothing_lowers_it() {
    let (mut server, _) = server_with(|config| config.limits.subscriptions.links_max = 1);
    for name in ["in.a", "in.b"] {
        server.write(name, "one");
        server.publish(&format!("/ds/demo/{name}/snapshot/3"), "state");
    }
    SUB.create(&server, &pull("none"));
    let pool = Subscription("/-/subscriptions/demo/pool");
    for (refused, status) in [
        (SUB.put(&config()), 409),
        (Subscription("/-/subscriptions/missing/pool").put(&config()), 404),
        (pool.put(&with(config(), "lease_ttl_ms", 1)), 400),
        (pool.put(&with(config(), "streams", ["a", "b"])), 409),
        // Trimmed streams need cursors, which count as links.
        (pool.put(&config()), 409),
    ] {
        server.send(refused).expect(status);
    }
    let create = pool.put(&with(config(), "pattern", "none"));
    server.restart_with(|config| config.disk_reserve = Some(u64::MAX));
    server.send(create.clone()).problem(507, "DISK_FULL");
    server.restart_with(|config| config.disk_reserve = Some(0));
    server.restart_from_checkpoint();
    assert_eq!(manifest_version(&server), 7);
    server.send(create).expect(201);
    assert_eq!(manifest_version(&server), 9);
    server.send(delete(pool.0)).expect(204);
    server.restart_from_checkpoint();
    assert_eq!(manifest_version(&server), 9);
}
