//! A redaction reaches each source and fork that has the bytes, and no other bytes.

use super::*;
use crate::support::{RESTARTS, delete, offset, put};

fn fork(server: &Headwater, path: &str, source: &str, at: u64) {
    let request = put(path).header("Stream-Forked-From", source);
    server.send(request.header("Stream-Fork-Offset", offset(at))).expect(201);
}

#[test]
fn sources_siblings_and_later_forks_are_masked_but_not_the_own_bytes_of_an_early_fork() {
    let mut server = Headwater::start();
    chat(&server);
    fork(&server, "/demo/middle", CHAT, 33);
    fork(&server, "/demo/leaf", "/demo/middle", SECOND);
    fork(&server, "/v1/stream/sibling", CHAT, SECOND);
    fork(&server, "/demo/early", CHAT, 0);
    let own = "its own bytes at the same offsets";
    server.append("/demo/early", "text/plain", own);
    server.send(delete("/demo/middle")).expect(204);
    let early = incarnation(&server, "/demo/early");

    assert_eq!(redact(&server, "/demo/leaf", AT), [CHAT, "/demo/leaf", "/v1/stream/sibling"]);
    fork(&server, "/demo/later", "/demo/leaf", SECOND);
    fork(&server, "/demo/later-early", CHAT, 0);
    server.append("/demo/later-early", "text/plain", own);
    let cut = put("/demo/cut").header("Stream-Forked-From", CHAT);
    let cut = cut.header("Stream-Fork-Offset", offset(0)).header("Stream-Fork-Sub-Offset", 10);
    server.send(cut).expect(201);
    let check = |server: &Headwater| {
        for path in ["/demo/leaf", "/v1/stream/sibling", "/demo/later"] {
            assert_eq!(text(server, path), format!("card: {MASKED}"), "{path}");
        }
        assert_eq!(text(server, "/demo/cut"), "card: xxxx");
        assert_eq!([text(server, "/demo/early"), text(server, "/demo/later-early")], [own; 2]);
        assert_eq!(incarnation(server, "/demo/early"), early);
    };
    check(&server);
    for restart in RESTARTS {
        restart(&mut server);
        check(&server);
    }
    purge(&server);
    check(&server);
}

#[test]
fn the_own_bytes_of_a_fork_leave_its_source_alone() {
    let server = Headwater::start();
    let old = chat(&server);
    fork(&server, "/demo/fork", CHAT, 0);
    server.append("/demo/fork", "text/plain", SECRET);
    assert_eq!(redact(&server, "/demo/fork", 0), ["/demo/fork"]);
    purge(&server);
    assert_eq!(
        text(&server, &format!("{CHAT}?incarnation={old}")),
        format!("card: {SECRET}, thanks")
    );
}

#[test]
fn a_purge_erases_the_bytes_in_a_source_that_is_deleted_before_or_after_the_redaction() {
    for is_deleted_first in [true, false] {
        let mut server = Headwater::start();
        chat(&server);
        fork(&server, "/demo/fork", CHAT, 33);
        if !is_deleted_first {
            redact(&server, CHAT, AT);
        }
        server.send(delete(CHAT)).expect(204);
        assert_eq!(redact(&server, "/demo/fork", AT), ["/demo/fork"]);
        server.restart_from_checkpoint();
        purge(&server);
        assert_eq!(files_with_secret(&server), 0);
        assert_eq!(text(&server, "/demo/fork"), format!("card: {MASKED}, thanks"));
    }
}

#[test]
fn a_source_that_has_discarded_the_bytes_keeps_its_incarnation_and_its_snapshot() {
    let server = Headwater::start();
    let old = chat(&server);
    fork(&server, "/demo/fork", CHAT, 33);
    let snapshot = format!("/ds{CHAT}/snapshot/{}", offset(SECOND));
    server.publish(&snapshot, "state");
    assert_eq!(redact(&server, "/demo/fork", AT), ["/demo/fork"]);
    assert_eq!(text(&server, &format!("{snapshot}?incarnation={old}")), "state");
    purge(&server);
    assert_eq!(files_with_secret(&server), 0);
}
