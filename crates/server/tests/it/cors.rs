//! CORS by bucket: which pages may use what, and what an answer says of it.

use headwater_server::auth::Rules;
use headwater_server::cors::{Cors, Rule};
use headwater_server::hosts::{Host, Hosts};

use crate::support::{Answer, Headwater, Request, delete, get, head, post, put, request};

const APP: &str = "https://app.example";
const OTHER: &str = "https://other.example";

/// What an origin without permission never gets.
const CORS: [&str; 5] = [
    "access-control-allow-origin",
    "access-control-expose-headers",
    "access-control-allow-methods",
    "access-control-allow-headers",
    "access-control-max-age",
];

fn server(rules: &[&str]) -> Headwater {
    let rules = rules.iter().map(|rule| Rule::parse(rule).unwrap());
    Headwater::with(|config| config.cors = Cors::new(rules))
}

/// The answer to a request that a page of `origin` sends.
fn from(server: &Headwater, origin: &str, request: Request) -> Answer {
    server.connect().round(&request.header("Origin", origin))
}

fn preflight(path: &str) -> Request {
    request("OPTIONS", path).header("Access-Control-Request-Method", "PUT")
}

/// All values of a header, which may come more than once.
fn all<'a>(answer: &'a Answer, name: &str) -> Vec<&'a str> {
    let named = answer.headers.iter().filter(|(given, _)| given == name);
    named.flat_map(|(_, value)| value.split(", ")).collect()
}

#[test]
fn an_allowed_origin_is_echoed_and_others_get_no_cors_headers() {
    let server = server(&[&format!("demo={APP},https://second.example")]);
    for setup in [put("/demo/s").text("x"), put("/v1/stream/s").text("x")] {
        server.connect().round(&setup).expect(201);
    }
    for request in [
        get("/demo/s"),
        get("/ds/demo/s"),
        head("/demo/s"),
        get("/demo/missing"),
        get("/demo"),
        get("/demo/streams"),
    ] {
        let allowed = from(&server, APP, request.clone());
        assert_eq!(allowed.need("access-control-allow-origin"), APP, "{request:?}");
        allowed.need("access-control-expose-headers");
        let refused = from(&server, OTHER, request.clone());
        assert_eq!(refused.status, allowed.status, "no read is refused for it");
        for answer in [&refused, &server.connect().round(&request)] {
            answer.clone().lacks(&CORS);
            assert!(all(answer, "vary").contains(&"origin"), "{}", answer.shown());
        }
        assert!(all(&allowed, "vary").contains(&"origin"));
        assert_eq!(allowed.need("access-control-allow-credentials"), "true");
    }
    // Other buckets have no rule.
    for path in ["/v1/stream/s", "/-/healthz", "/other"] {
        let answer = from(&server, OTHER, get(path));
        assert_eq!(answer.need("access-control-allow-origin"), "*");
        assert_eq!(answer.header("access-control-allow-credentials"), None);
        assert!(!all(&answer, "vary").contains(&"origin"));
    }
}

/// What a page may send without asking first: text, and what has no body.
fn writes() -> Vec<Request> {
    vec![
        post("/demo/s").text("from a page"),
        post("/ds/demo/s").text("from a page"),
        put("/demo/new").text("x"),
        put("/demo/s/snapshot/1").text("x"),
        delete("/demo/s"),
        delete("/demo"),
        put("/demo"),
    ]
}

#[test]
fn a_write_from_an_origin_outside_the_rule_is_403() {
    let server = server(&[&format!("demo={APP}")]);
    server.connect().round(&put("/demo/s").text("x")).expect(201);
    for write in writes() {
        let refused = from(&server, OTHER, write.clone()).problem(403, "ORIGIN_NOT_ALLOWED");
        assert!(refused.text().contains("--public-url") && refused.text().contains(OTHER));
        from(&server, "null", write.clone()).problem(403, "ORIGIN_NOT_ALLOWED");
        for site in ["cross-site", "same-site"] {
            let write = write.clone().header("Sec-Fetch-Site", site);
            from(&server, OTHER, write.clone()).problem(403, "ORIGIN_NOT_ALLOWED");
            server.connect().round(&write).problem(403, "ORIGIN_NOT_ALLOWED");
        }
    }
    assert_eq!(server.connect().round(&get("/demo/s")).text(), "x");
    // Other buckets have no rule: any page may write there, as ever, but no fork of what it may not
    // read.
    from(&server, OTHER, put("/v1/stream/s").text("x")).expect(201);
    let fork = put("/v1/stream/fork").header("Stream-Forked-From", "/demo/s");
    from(&server, OTHER, fork).problem(403, "ORIGIN_NOT_ALLOWED");
}

#[test]
fn same_origin_and_non_browser_writes_are_allowed() {
    let server = Headwater::with(|config| {
        config.cors = Cors::new([Rule::parse(&format!("demo={APP}")).unwrap()]);
        config.public_url = Some("https://public.example:8443/streams".to_owned());
    });
    server.connect().round(&put("/demo/s").text("x")).expect(201);
    let append = || post("/demo/s").text(".");
    let own = format!("http://{}", server.host());
    for origin in [APP, &own, "https://public.example:8443"] {
        from(&server, origin, append()).expect(204);
    }
    for origin in ["https://public.example", "http://127.0.0.1:1"] {
        from(&server, origin, append()).problem(403, "ORIGIN_NOT_ALLOWED");
    }
    // The browser knows better than names tell.
    for site in ["same-origin", "none"] {
        from(&server, OTHER, append().header("Sec-Fetch-Site", site)).expect(204);
    }
    let forwarded = append().header("X-Forwarded-Host", "front.example:443, inner.example");
    from(&server, "https://front.example", forwarded).expect(204);
}

#[test]
fn allowed_hosts_refuses_other_hosts_and_their_origins() {
    let server = Headwater::with(|config| {
        let hosts = ["localhost", "own.example"].map(|name| Host::parse(name).unwrap());
        config.allowed_hosts = Some(Hosts::new(hosts));
        config.cors = Cors::new([Rule::parse(&format!("demo={APP}")).unwrap()]);
    });
    let ask = |host: &str, origin: &str| {
        let mut wire = server.connect();
        let origin =
            if origin.is_empty() { String::new() } else { format!("Origin: {origin}\r\n") };
        let text = "Content-Type: text/plain\r\nContent-Length: 1\r\n";
        let head = format!("PUT /demo/s HTTP/1.1\r\nHost: {host}\r\n{origin}{text}\r\nx");
        wire.write(head.as_bytes());
        wire.answer("PUT")
    };
    for host in ["evil.example", "localhost.evil.example", "10.0.0.1:4437"] {
        let refused = ask(host, "").problem(403, "HOST_NOT_ALLOWED");
        assert!(refused.text().contains("--allowed-hosts"), "{}", refused.shown());
    }
    // Who watches over the server asks by its address.
    let mut wire = server.connect();
    wire.write(b"GET /-/readyz HTTP/1.1\r\nHost: 10.0.0.1:4437\r\n\r\n");
    wire.answer("GET").expect(200);
    for origin in [OTHER, "null", "https://localhost.evil.example"] {
        let refused = ask("localhost", origin).problem(403, "ORIGIN_NOT_ALLOWED");
        assert!(refused.text().contains("--cors"), "{}", refused.shown());
    }
    server.connect().round(&get("/demo/s")).expect(404);
    // A preflight is answered as ever, and what follows it is not.
    from(&server, APP, preflight("/demo/s")).expect(204).need("access-control-allow-origin");
    ask("127.0.0.1:1", "").expect(201);
    for (host, origin) in [
        ("localhost:4437", "http://localhost:5173"),
        ("app.localhost", "http://[::1]:3000"),
        ("OWN.example", "https://own.example"),
        ("localhost", APP),
    ] {
        // It is not the server's own page, and demo has a rule: this one writes where none stands.
        let path = if origin == APP { "/demo/s" } else { "/v1/stream/s" };
        let mut wire = server.connect();
        let head = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nOrigin: {origin}\r\n\r\n");
        wire.write(head.as_bytes());
        assert_ne!(wire.answer("GET").status, 403, "{host} {origin}");
    }
}

#[test]
fn cors_headers_do_not_reveal_buckets_to_unauthenticated_clients() {
    let rules = [format!("demo={APP}"), format!("second={OTHER}")];
    let server = Headwater::with(|config| {
        config.cors = Cors::new(rules.iter().map(|rule| Rule::parse(rule).unwrap()));
        config.auth = Some(Rules { conceal: true, ..Rules::default() });
    });
    for origin in [APP, OTHER, "https://third.example"] {
        let asks: [fn(&str) -> Request; 3] =
            [preflight, |path| get(path), |path| post(path).text("x")];
        for ask in asks {
            let seen = |path: &str| {
                let mut answer = from(&server, origin, ask(path));
                let is_named = [APP, OTHER].contains(&origin);
                let credentials = answer.header("access-control-allow-credentials");
                assert_eq!(credentials.is_some(), is_named, "{origin} {path}");
                answer.headers.retain(|(name, _)| name != "date");
                (answer.status, answer.headers)
            };
            let first = seen("/demo/s");
            for path in ["/second/s", "/nothing/s"] {
                assert_eq!(seen(path), first, "{origin} {path}");
            }
        }
    }
}

#[test]
fn an_origin_is_compared_whole() {
    let server = server(&[&format!("demo={APP}")]);
    for near in [
        "https://app.example.evil",
        "https://app.exampl",
        "http://app.example",
        "https://app.example:444",
        "https://APP.example",
        "https://x.app.example",
        "null",
        "*",
        "",
    ] {
        from(&server, near, get("/demo")).expect(200).lacks(&CORS);
    }
}

#[test]
fn a_preflight_has_a_max_age_of_a_day_and_does_not_reveal_existence() {
    let server = server(&[&format!("demo={APP}"), &format!("gone={APP}")]);
    server.connect().round(&put("/demo/s").text("x")).expect(201);
    let paths = ["/demo/s", "/demo/missing", "/gone/s", "/demo", "/gone", "/ds/gone/s/snapshot/1"];
    for (origin, allowed) in [(APP, true), (OTHER, false)] {
        let answer = |path: &str| {
            let mut answer = from(&server, origin, preflight(path)).expect(204);
            answer.headers.retain(|(name, _)| name != "date");
            answer
        };
        let first = answer(paths[0]);
        if allowed {
            first.clone().has(&[
                ("access-control-allow-origin", APP),
                ("access-control-max-age", "86400"),
                ("vary", "origin"),
            ]);
            assert!(first.need("access-control-allow-headers").contains("stream-closed"));
        } else {
            first.clone().has(&[("vary", "origin")]).lacks(&CORS);
        }
        for path in paths {
            assert_eq!(answer(path).headers, first.headers, "{path}");
        }
    }
}

#[test]
fn one_token_by_long_poll_takes_at_most_750_bytes_and_exposes_all_headers() {
    let server = server(&[]);
    server.create("/demo/s", "application/json", r#"{"type":"token","text":" word"}"#);
    let poll = get("/demo/s?offset=-1&live=long-poll").header("Origin", APP);
    let mut wire = server.connect();
    wire.send(&poll.clone().header("Connection", "close"));
    let bytes = wire.rest();
    assert!(bytes.len() <= 750, "{}", String::from_utf8_lossy(&bytes));
    let answer =
        server.send(poll.clone()).expect(200).has(&[("access-control-expose-headers", "*")]);
    // The list of a 304 also applies to the headers of the stored response.
    let known = server.send(poll.header("If-None-Match", answer.need("etag"))).expect(304);
    assert!(all(&known, "access-control-expose-headers").contains(&"content-encoding"));
}

#[test]
fn all_protocol_response_headers_are_exposed_by_name_to_a_page_with_credentials() {
    let server = server(&[&format!("demo={APP}")]);
    server.connect().round(&put("/demo/s").json("[1,2]")).expect(201);
    server.connect().round(&put("/demo/s/snapshot/2").text("x")).expect(204);
    // What browsers show without being told, and what is for them or for machines on the way.
    let others = [
        "cache-control",
        "connection",
        "content-length",
        "content-security-policy",
        "content-type",
        "cross-origin-resource-policy",
        "date",
        "transfer-encoding",
        "x-accel-buffering",
        "x-content-type-options",
    ];
    for request in [
        get("/demo/s").header("X-Request-Id", "a-1"),
        head("/demo/s"),
        post("/demo/s").json("[3]"),
        put("/demo/new").text("x"),
        get("/demo/s?offset=now&live=long-poll"),
        get("/demo/s/snapshot"),
        get("/demo/s/snapshot/00000000000000000002").header("Range", "bytes=0-0"),
        get("/demo/s/bootstrap"),
        request("PATCH", "/demo/s"),
        get("/demo/missing"),
    ] {
        let answer = from(&server, APP, request);
        let exposed = answer.need("access-control-expose-headers").to_lowercase();
        for (name, _) in &answer.headers {
            let is_seen = exposed.split(", ").any(|exposed| exposed == name)
                || name.starts_with("access-control-")
                || others.contains(&name.as_str());
            assert!(is_seen, "{name}: {}", answer.shown());
        }
    }
}

#[test]
fn slash_and_star_rules_cover_the_base_surface_and_other_buckets() {
    let server = server(&[&format!("/={APP}"), &format!("*={OTHER}"), "demo=*"]);
    for (path, allowed) in [
        ("/v1/stream/a/b", Some(APP)),
        ("/-/streams", Some(APP)),
        ("/another/s", Some(OTHER)),
        ("/-/healthz", Some(OTHER)),
        ("/no%", Some(OTHER)),
        ("/demo/s", None),
    ] {
        for origin in [APP, OTHER] {
            let answer = from(&server, origin, get(path));
            let seen = answer.header("access-control-allow-origin");
            match allowed {
                Some(allowed) => assert_eq!(seen, (origin == allowed).then_some(allowed), "{path}"),
                None => assert_eq!(seen, Some("*"), "{path}"),
            }
        }
    }
}

#[test]
fn pages_vary_on_origin_and_sse_has_the_allow_origin_header() {
    let server = server(&[&format!("demo={APP}")]);
    server.connect().round(&put("/demo/s").json("[1]")).expect(201);
    let page = from(&server, APP, get("/demo/s"));
    assert_eq!(all(&page, "vary"), ["accept", "accept-encoding", "origin"]);
    let mut live = server.connect();
    live.send(&get("/demo/s?offset=-1&live=sse").header("Origin", APP));
    assert_eq!(live.answer_head().expect(200).need("access-control-allow-origin"), APP);
}

#[test]
fn a_preflight_allows_the_headers_of_monitoring_libraries() {
    let requested = "sentry-trace,x-datadog-trace-id,x-forwarded-for";
    let preflight = preflight("/demo/s").header("Access-Control-Request-Headers", requested);
    let answer = from(&server(&[]), APP, preflight).expect(204);
    let allowed = all(&answer, "access-control-allow-headers");
    assert!(allowed.ends_with(&["sentry-trace", "x-datadog-trace-id"]), "{allowed:?}");
}
