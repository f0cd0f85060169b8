//! Wrong usage: exit 2, before anything is asked of a server.

use crate::support::{finish, headwater, run};

#[test]
fn wrong_usage_exits_with_2_and_names_the_expected_input() {
    for (args, expected) in [
        (&["tial", "demo/hello"][..], "similar subcommand exists: 'tail'"),
        (&["read"], "<STREAM>"),
        (&["read", "hello"], "expected BUCKET/STREAM"),
        (&["read", "demo/a/b"], "a stream name has no '/'"),
        (&["read", "demo/x", "--offset", "1", "--record", "2"], "cannot be used with"),
        (&["read", "demo/x", "--url", "localhost:4437"], "expected a URL like"),
        (&["tail", "demo/x", "-n", "x"], "invalid digit"),
        (&["append", "demo/x", "--lines", "--batch"], "cannot be used with"),
        (&["append", "demo/x", "y", "--producer-id", "p"], "--producer-seq"),
        (&["append", "demo/x", "y", "--producer-epoch", "1"], "--producer-id"),
        (&["append", "demo/x", "--lines", "--seq", "1"], "cannot be used with"),
        (&["create", "demo/x", "--ttl", "1w"], "expected whole seconds"),
        (&["create", "demo/x", "--ttl", "1", "--expires-at", "x"], "cannot be used with"),
        (&["fork", "demo/x", "demo/y", "--sub-offset", "1"], "--offset"),
        (&["ls", "demo", "--base"], "cannot be used with"),
        (
            &["key", "create", "--scope", "*:read", "--data-dir", "x", "--url", "http://x"],
            "cannot be used with",
        ),
        (&["retain", "demo/x"], "OFFSET"),
        (&["retain", "demo/x", "1", "--record", "2"], "cannot be used with"),
        (&["snapshot", "put", "demo/x", "-"], "--offset"),
        (&["serve", "--max-append-size", "64MB"], "64MiB"),
        (&["serve", "--sse-max-duration", "30"], "30s"),
        (&["serve", "--listen", "4437"], "invalid socket address"),
        (&["serve", "--listen", "example:4437"], "like 127.0.0.1:4437"),
        (&["--url", "http://127.0.0.1:1", "tial"], "similar subcommand exists: 'tail'"),
        (&["--url", "http://127.0.0.1:1", "generate", "man"], "unexpected argument '--url'"),
        (&["delete", "demo"], "--prefix"),
        (&["delete", "demo", "--prefix", ""], "a value is required"),
        (&["delete", "demo/x", "--prefix", "a"], "--prefix needs a bucket"),
        (&["retention-rule", "/v1/stream", "none"], "only buckets"),
        (&["subscription", "show", "mail"], "expected BUCKET/ID"),
        (&["subscription", "create", "demo/a", "--pattern", "*"], "--wake-stream"),
        (&["subscription", "create", "demo/a", "--wake-stream", "w"], "--pattern"),
        (&["subscription", "ack", "demo/a", "-"], "cannot read a wake"),
        (&["import", "demo/x"], "expected the URL"),
        (&["import", "http://a:b@127.0.0.1:1/x"], "--source-auth"),
        (&["import", "http://[::1]:1/a", "http://[::1]:1/b", "--as=demo/x"], "needs a bucket"),
        (&["serve", "--log-level", "a=b=c"], "--log-level"),
        (&["head", "demo/x", "--color", "sometimes"], "never"),
    ] {
        let output = run(args).fails_with(2);
        assert!(output.starts_with("error: "), "{args:?}: {output}");
        assert!(output.contains(expected), "{args:?}: {output}");
    }
}

#[test]
fn a_header_that_cannot_be_sent_is_wrong_usage() {
    let output = run(&["append", "demo/x", "y", "--content-type", "a\nb"]).fails_with(2);
    assert!(output.contains("does not fit into a header"), "{output}");
}

#[test]
fn no_server_is_exit_6_with_a_hint() {
    // Port 1 is reserved, and nobody listens there.
    let url = "http://127.0.0.1:1";
    for args in [
        &["head", "demo/x"][..],
        &["read", "demo/x"],
        &["tail", "demo/x"],
        &["append", "demo/x", "y"],
        &["ls"],
    ] {
        let output = finish(headwater().args(args).env("STREAM_URL", url)).fails_with(6);
        assert!(output.contains("no response from http://127.0.0.1:1"), "{output}");
        assert!(output.contains("\ncaused by: "), "{output}");
        assert!(output.contains("\n\nhint: "), "{output}");
    }
}

#[test]
fn piped_output_is_coloured_only_with_color_always() {
    let output = |flag| run(&["head", "demo/x", "--url", "http://127.0.0.1:1", flag]).fails_with(6);
    assert!(!output("--color=auto").contains('\x1b'));
    assert!(!output("--color=never").contains('\x1b'));
    assert!(output("--color=always").starts_with("\x1b[1;31merror:\x1b[0m "));
}
