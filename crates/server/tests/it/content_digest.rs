//! `Content-Digest` (`protocol.md` §2.4): a body that differs from it changes nothing.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, SHA512, digest};

use crate::support::{Headwater, Request, delete, get, head, post, put};

fn sha256(body: impl AsRef<[u8]>) -> String {
    format!("sha-256=:{}:", STANDARD.encode(digest(&SHA256, body.as_ref())))
}

fn sha512(body: impl AsRef<[u8]>) -> String {
    format!("sha-512=:{}:", STANDARD.encode(digest(&SHA512, body.as_ref())))
}

/// All that the requests of these tests can change.
fn state(server: &Headwater) -> String {
    server.send(get("/demo/streams?attrs=true")).expect(200).text().to_owned()
        + server.send(head("/demo/s")).header("stream-snapshot-digest").unwrap_or_default()
}

#[test]
fn each_route_that_stores_a_body_checks_its_digest() {
    type NewRequest = fn() -> Request;
    let long = format!("\"{}\"", "x".repeat(600_000));
    let writes: [(NewRequest, &str); 11] = [
        (|| put("/demo/new"), "1"),
        (|| put("/demo/new"), ""),
        (|| post("/demo/s"), "1"),
        (|| post("/demo/s"), &long),
        (|| post("/demo/s").header("Stream-Closed", "true"), ""),
        (|| post("/demo/s/append-batch"), "\0\0\0\x011"),
        (|| post("/-/append/demo"), r#"{"appends":[{"stream":"s","messages":[1]}]}"#),
        (|| put("/demo/s/attrs"), r#"{"title":"new"}"#),
        (|| put("/demo/s/snapshot/2"), ""),
        (|| put("/ds/demo/s/snapshot/2"), &long),
        (|| post("/demo/s/restore"), "1"),
    ];
    let server = Headwater::start();
    for (request, body) in writes {
        for is_chunked in [false, true] {
            server.create("/demo/s", "application/json", "0");
            let write = |digests: String| {
                let request = request().json(body).header("Content-Digest", digests);
                server.send(if is_chunked { request.chunked() } else { request })
            };
            let before = state(&server);
            for wrong in [sha256("other"), format!("{}, {}", sha256(body), sha512("other"))] {
                write(wrong).problem(400, "DIGEST_MISMATCH");
            }
            assert_eq!(state(&server), before, "{:?}", request());
            let accepted = write(format!("{}, {}", sha512(body), sha256(body)));
            assert!(accepted.status < 300, "{accepted:?}");
            assert_ne!(state(&server), before, "{:?}", request());
            for stream in ["/demo/s", "/demo/new"] {
                server.send(delete(stream));
            }
        }
    }
}

#[test]
fn other_algorithms_and_malformed_members_are_ignored() {
    let server = Headwater::start();
    server.write("s", "");
    for digests in ["md5=:AAAA:", "sha-256=2d711642", "sha-256", ""] {
        server.send(post("/demo/s").text("x").header("Content-Digest", digests)).expect(204);
    }
    assert_eq!(server.send(get("/demo/s")).text(), "xxxx");
}

#[test]
fn a_digest_in_hexadecimal_is_compared_too() {
    let server = Headwater::start();
    server.write("s", "");
    let of_x = "2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881";
    for value in [of_x.to_owned(), of_x.to_uppercase(), STANDARD.encode(of_x)] {
        let header = format!("sha-256=:{value}:");
        let append = |text| post("/demo/s").text(text).header("Content-Digest", &header);
        server.send(append("x")).expect(204);
        server.send(append("y")).problem(400, "DIGEST_MISMATCH");
    }
    assert_eq!(server.send(get("/demo/s")).text(), "xxx");
}
