use proptest::prelude::*;

use super::*;

fn bucket(id: &str) -> BucketId {
    BucketId::parse(id).expect("a valid bucket id")
}

fn in_demo(local: &str) -> StreamName {
    StreamName::in_bucket(&bucket("demo"), local).expect("a valid stream id")
}

fn base(path: &str) -> StreamName {
    StreamName::on_base(&format!("/{path}")).expect("a valid path")
}

fn refusal(path: &str) -> &'static str {
    match parse(path) {
        Err(PathError::Invalid(invalid)) => invalid.code,
        Err(PathError::Unknown { .. }) => "404",
        Ok(target) => panic!("{path} names {target:?}"),
    }
}

#[test]
fn only_a_slash_in_a_stream_of_a_bucket_gets_advice_on_names() {
    for (path, code, has_advice) in [
        ("/demo/chats/42", "404", true),
        ("/ds/demo/chats/42/bootstrap", "404", true),
        ("/demo/chats%2F42", code::INVALID_PATH, true),
        ("/ds/demo/chats%2f42/bootstrap", code::INVALID_PATH, true),
        ("/demo/chats%2", code::INVALID_PATH, false),
        ("/-/changes/de%2Fmo", code::INVALID_PATH, false),
        ("/v1/stream/chats/~/42", "404", false),
    ] {
        assert_eq!(refusal(path), code, "{path}");
        assert_eq!(format!("{:?}", parse(path)).contains(SLASH_ADVICE), has_advice, "{path}");
    }
}

#[test]
fn root_operational_and_subscription_paths_are_parsed() {
    for (path, target) in [
        ("/", Target::Root),
        ("/-", Target::Operational(String::new())),
        ("/-/", Target::Operational(String::new())),
        ("/-/healthz", Target::Operational("healthz".into())),
        ("/%2D/console/%zz//x", Target::Operational("console/%zz//x".into())),
        ("/v1/stream/__ds", Target::SubscriptionApi(String::new())),
        ("/v1/stream/__ds/jwks.json", Target::SubscriptionApi("jwks.json".into())),
        (
            "/v1/stream/%5F_ds/subscriptions/a/streams/b%2Fc",
            Target::Subscription {
                template: "{subscriptions}/{id}/streams/{path}",
                name: SubscriptionName::new(BucketId::base(), "a").unwrap(),
                link: StreamName::on_base("/b/c").ok(),
            },
        ),
    ] {
        assert_eq!(parse(path), Ok(target), "{path}");
    }
}

#[test]
fn buckets_and_listings_are_on_two_surfaces() {
    for (prefix, surface) in [("", Surface::Root), ("/ds", Surface::Ds)] {
        let path = format!("{prefix}/demo");
        assert_eq!(parse(&path), Ok(Target::Bucket { surface, bucket: bucket("demo") }));
        let path = format!("{prefix}/d%65mo/str%65ams");
        assert_eq!(parse(&path), Ok(Target::Listing { surface, bucket: bucket("demo") }));
    }
}

#[test]
fn every_resource_is_reached_on_every_surface() {
    for (below, resource) in [
        ("", Resource::Stream),
        ("/snapshot", Resource::Snapshot),
        ("/snapshot/-1", Resource::SnapshotAt("-1".into())),
        ("/snapshot/%30%2042%0A", Resource::SnapshotAt("0 42\n".into())),
        ("/retention", Resource::Retention),
        ("/retention/00000000000000000042", Resource::RetentionAt("00000000000000000042".into())),
        ("/bootstrap", Resource::Bootstrap),
        ("/append-batch", Resource::AppendBatch),
        ("/attrs", Resource::Attributes),
        ("/info", Resource::Info),
        ("/forks", Resource::Forks),
        ("/producers", Resource::Producers),
        ("/boundary", Resource::Boundary),
        ("/redactions", Resource::Redactions),
        ("/download", Resource::Download),
    ] {
        let name = in_demo("a b");
        for (prefix, surface) in [("", Surface::Root), ("/ds", Surface::Ds)] {
            let path = format!("{prefix}/demo/a%20b{below}");
            let target = Target::Stream { surface, name: name.clone(), resource: resource.clone() };
            assert_eq!(parse(&path), Ok(target), "{path}");
        }
        let tilde = if below.is_empty() { "" } else { "/~" };
        let path = format!("/v1/stream/a%20b/c{tilde}{below}");
        let name = base("a b/c");
        assert_eq!(parse(&path), Ok(Target::Stream { surface: Surface::Base, name, resource }));
    }
}

#[test]
fn unusual_stream_ids_are_accepted() {
    for (raw, local) in [
        ("snapshot", "snapshot"),
        ("bootstrap", "bootstrap"),
        ("retention", "retention"),
        ("-1", "-1"),
        ("now", "now"),
        ("a+b", "a+b"),
        ("%20", " "),
        ("%3F", "?"),
        ("100%25", "100%"),
        ("%2541", "%41"),
        ("%F0%9F%99%82", "🙂"),
        ("~", "~"),
        ("__ds", "__ds"),
        (".", "."),
    ] {
        let path = format!("/demo/{raw}");
        let (name, resource) = (in_demo(local), Resource::Stream);
        assert_eq!(parse(&path), Ok(Target::Stream { surface: Surface::Root, name, resource }));
    }
    let Ok(Target::Stream { name, resource, .. }) = parse("/demo/snapshot/snapshot/snapshot")
    else {
        panic!("a stream called snapshot can have snapshots");
    };
    assert_eq!((name.local(), resource), ("snapshot", Resource::SnapshotAt("snapshot".into())));
}

#[test]
fn base_paths_accept_segments_that_other_surfaces_reserve() {
    for path in ["snapshot", "a/snapshot/0", "streams", "demo/streams", "x/__ds", "ds/demo", "a~b"]
    {
        let (name, resource) = (base(path), Resource::Stream);
        let target = Target::Stream { surface: Surface::Base, name, resource };
        assert_eq!(parse(&format!("/v1/stream/{path}")), Ok(target), "{path}");
    }
    // An encoded tilde is the same segment, because segments are compared after decoding.
    assert_eq!(parse("/v1/stream/a/%7E/attrs"), parse("/v1/stream/a/~/attrs"));
}

#[test]
fn malformed_paths_are_refused() {
    for (path, code) in [
        ("", code::INVALID_PATH),
        ("*", code::INVALID_PATH),
        ("demo/x", code::INVALID_PATH),
        ("//", code::INVALID_PATH),
        ("/demo/", code::INVALID_PATH),
        ("/demo//x", code::INVALID_PATH),
        ("/demo/x/", code::INVALID_PATH),
        ("/demo/x/snapshot/", code::INVALID_PATH),
        ("/ds/", code::INVALID_PATH),
        ("/v1/stream/", code::INVALID_PATH),
        ("/v1/stream/a/", code::INVALID_PATH),
        ("/v1/stream/a/~/", code::INVALID_PATH),
        ("/demo/a%2Fb", code::INVALID_PATH),
        ("/demo/a%2fb", code::INVALID_PATH),
        ("/v1/stream%2Fa", code::INVALID_PATH),
        ("/v1%2Fstream/a", code::INVALID_PATH),
        ("/v1/stream/a%2F", code::INVALID_PATH),
        ("/v1/stream/%2Fa", code::INVALID_PATH),
        ("/demo/x/snapshot/a%2Fb", code::INVALID_PATH),
        ("/demo/%", code::INVALID_PATH),
        ("/demo/%4", code::INVALID_PATH),
        ("/demo/%4g", code::INVALID_PATH),
        ("/demo/%+1", code::INVALID_PATH),
        ("/demo/%FF", code::INVALID_PATH),
        ("/demo/x/nonsense/%", code::INVALID_PATH),
        ("/ds", code::INVALID_BUCKET_ID),
        ("/v1", code::INVALID_BUCKET_ID),
        ("/abc", code::INVALID_BUCKET_ID),
        ("/abc/x/nonsense", code::INVALID_BUCKET_ID),
        ("/Demo", code::INVALID_BUCKET_ID),
        ("/ds/abc", code::INVALID_BUCKET_ID),
        ("/ds/demo%20", code::INVALID_BUCKET_ID),
        ("/demo/a..b", code::INVALID_STREAM_ID),
        ("/demo/%2E.", code::INVALID_STREAM_ID),
        ("/demo/a%00", code::INVALID_STREAM_ID),
        ("/demo/streams/snapshot", code::INVALID_STREAM_ID),
        ("/v1/stream", code::INVALID_STREAM_ID),
        ("/v1/stream/.", code::INVALID_STREAM_ID),
        ("/v1/stream/a/%2e%2e/b", code::INVALID_STREAM_ID),
        ("/v1/stream/a%00", code::INVALID_STREAM_ID),
        ("/v1/stream/~", code::INVALID_STREAM_ID),
        ("/v1/stream/~/snapshot", code::INVALID_STREAM_ID),
    ] {
        assert_eq!(refusal(path), code, "{path}");
    }
    let long = format!("/demo/{}", "x".repeat(118));
    assert_eq!(refusal(&long), code::INVALID_STREAM_ID);
}

#[test]
fn unknown_resources_are_not_found() {
    for path in [
        "/demo/x/nonsense",
        "/demo/x/Snapshot",
        "/demo/x/snapshot/0/more",
        "/demo/x/bootstrap/0",
        "/demo/x/~/snapshot",
        "/ds/demo/x/append_batch",
        "/v1/streams",
        "/v1/x/y",
        "/v1/stream/a/~",
        "/v1/stream/a/~/nonsense",
        "/v1/stream/a/~/~",
        "/v1/stream/a/~/retention/0/more",
    ] {
        assert_eq!(refusal(path), "404", "{path}");
    }
}

#[test]
fn a_path_error_is_short_and_has_no_control_characters() {
    let path = format!("/demo/{}%zz", "\u{1}".repeat(1_000));
    let Err(PathError::Invalid(invalid)) = parse(&path) else { panic!("a bad escape") };
    assert!(invalid.detail.len() < 200 && invalid.detail.chars().all(|c| !c.is_control()));
}

#[test]
fn a_fork_names_a_stream_on_any_surface() {
    for (path, name) in [
        ("/demo/x", in_demo("x")),
        ("/ds/demo/a%20b", in_demo("a b")),
        ("/v1/stream/a/b", base("a/b")),
    ] {
        assert_eq!(parse_stream(path), Ok(name), "{path}");
    }
    for bad in [
        "",
        "x",
        "http://127.0.0.1/demo/x",
        "//host/demo/x",
        "/",
        "/demo",
        "/demo/streams",
        "/demo/x/snapshot",
        "/demo/x/nonsense",
        "/demo/x?offset=1",
        "/demo/x#y",
        "/demo/%zz",
        "/-/healthz",
        "/v1/stream/__ds/x",
        "/v1/stream/x/~/attrs",
    ] {
        assert_eq!(parse_stream(bad).expect_err(bad).code, code::INVALID_FORK, "{bad}");
    }
}

#[test]
fn paths_are_percent_encoded_only_where_necessary() {
    let resource = Resource::SnapshotAt("00000000000000000007".into());
    for (surface, name, expected) in [
        (Surface::Root, in_demo("a:b@c"), "/demo/a:b@c/snapshot/00000000000000000007"),
        (
            Surface::Ds,
            in_demo("a b?%>é"),
            "/ds/demo/a%20b%3F%25%3E%C3%A9/snapshot/00000000000000000007",
        ),
        (Surface::Base, base("a b/c"), "/v1/stream/a%20b/c/~/snapshot/00000000000000000007"),
    ] {
        assert_eq!(encode(surface, &name, &resource), expected);
    }
    assert_eq!(encode_bucket(Surface::Ds, &bucket("demo")), "/ds/demo");
    assert_eq!(encode_bucket(Surface::Root, &bucket("demo")), "/demo");
}

fn any_resource() -> impl Strategy<Value = Resource> {
    prop_oneof![
        Just(Resource::Stream),
        Just(Resource::Snapshot),
        "[^/]{1,20}".prop_map(Resource::SnapshotAt),
        Just(Resource::Retention),
        "[^/]{1,20}".prop_map(Resource::RetentionAt),
        Just(Resource::Bootstrap),
        Just(Resource::AppendBatch),
        Just(Resource::Attributes),
    ]
}

proptest! {
    #[test]
    fn encoding_and_reading_a_stream_path_are_inverse(
        local in "[^/]{1,30}", path in "[^/]{1,9}(/[^/]{1,9}){0,3}", resource in any_resource(),
    ) {
        let in_bucket = StreamName::in_bucket(&bucket("demo"), &local).ok();
        let on_base = StreamName::on_base(&format!("/{path}")).ok();
        for (surface, name) in
            [(Surface::Root, in_bucket.clone()), (Surface::Ds, in_bucket), (Surface::Base, on_base)]
        {
            let Some(name) = name else { continue };
            let path = encode(surface, &name, &resource);
            prop_assert!(path.bytes().all(|b| b.is_ascii_graphic() && !b"?#<>\"\\".contains(&b)));
            let target = Target::Stream { surface, name, resource: resource.clone() };
            prop_assert_eq!(parse(&path), Ok(target));
        }
    }

    #[test]
    fn an_encoded_slash_under_the_base_prefix_is_a_literal_one(
        segments in prop::collection::vec(
            ("__ds|subscriptions|jwks.json|streams|claim|~|%7E|snapshot|a|%252F|%|[.]{0,2}",
             "/|%2F|%2f"),
            1..6,
        ),
    ) {
        let (mut plain, mut encoded) = (String::from("/v1/stream/"), String::from("/v1/stream/"));
        for (no, (segment, slash)) in segments.iter().enumerate() {
            if no > 0 {
                plain.push('/');
                encoded.push_str(slash);
            }
            plain.push_str(segment);
            encoded.push_str(segment);
        }
        prop_assert_eq!(parse(&encoded), parse(&plain));
        prop_assert_eq!(is_of_subscriptions(&encoded), is_of_subscriptions(&plain));
    }

    #[test]
    fn parsing_an_arbitrary_path_never_panics(path in "(/|%|[a-z~.-]{1,6}|%[0-9A-F]{2}|.){0,12}") {
        parse(&path).ok();
        parse(&format!("/{path}")).ok();
        parse(&format!("/v1/stream/{path}")).ok();
        parse_stream(&path).ok();
    }
}

#[test]
fn relative_references_link_the_resources_of_a_stream() {
    let at = || Resource::SnapshotAt("5".to_owned());
    let (stream, snapshot, bootstrap) = (Resource::Stream, Resource::Snapshot, Resource::Bootstrap);
    let name = |path: &str| match parse(path) {
        Ok(Target::Stream { surface, name, .. }) => (surface, name),
        other => panic!("{path}: {other:?}"),
    };
    for (path, from, to, expected) in [
        ("/demo/a%20b", &stream, &bootstrap, "a%20b/bootstrap"),
        ("/ds/demo/a:b", &stream, &bootstrap, "./a:b/bootstrap"),
        ("/demo/a", &snapshot, &at(), "snapshot/5"),
        ("/demo/a", &at(), &bootstrap, "../bootstrap"),
        ("/demo/a", &Resource::RetentionAt("1".to_owned()), &bootstrap, "../bootstrap"),
        ("/v1/stream/x/y", &stream, &bootstrap, "y/~/bootstrap"),
        ("/v1/stream/x/y", &snapshot, &at(), "snapshot/5"),
        ("/v1/stream/x/y", &at(), &bootstrap, "../bootstrap"),
        ("/v1/stream/x%2Fy", &stream, &bootstrap, "./x/y/~/bootstrap"),
        ("/v1/stream/w/x%2fy", &stream, &bootstrap, "../w/x/y/~/bootstrap"),
        ("/v1/stream/x/~%2Fsnapshot", &snapshot, &at(), "../x/~/snapshot/5"),
    ] {
        let (surface, name) = name(path);
        assert_eq!(reference(path, surface, &name, [from, to]), expected, "{path}");
    }
}

#[test]
fn a_fork_source_may_include_the_public_base_url() {
    let base = Some("https://example.com/streams/");
    let read = |raw: &str, base| parse_stream_below(raw, base).map(|name| name.key().to_owned());
    for raw in ["/demo/a", "/streams/demo/a", "https://example.com/streams/demo/a"] {
        assert_eq!(read(raw, base).as_deref(), Ok("demo/a"), "{raw}");
    }
    // `streams` can also be the name of a bucket.
    assert_eq!(read("/streams/a", base).as_deref(), Ok("streams/a"));
    for raw in ["https://example.com/demo/a", "https://evil.test/streams/demo/a", "/streams"] {
        assert!(read(raw, base).is_err(), "{raw}");
    }
    assert!(read("https://example.com/demo/a", Some("https://example.com")).is_ok());
    assert!(read("https://example.com/demo/a", None).is_err());
}
