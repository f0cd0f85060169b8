//! A restored data directory goes live only when nobody has to decide, or somebody has.

use crate::support::{Directory, Run, Server, bearer, finish, json, run, send};

const ROOT: &str = "a-root-key-that-only-tests-have-0123456789";

fn restore(original: &Directory, flags: &[&str]) -> (Directory, Run) {
    let (backup, restored) = (Directory::new(), Directory::new());
    run(&["backup", original.text(), backup.text()]).ok();
    let output = run(&[&["restore", backup.text(), restored.text()], flags].concat());
    (restored, output)
}

/// What a server says that does not start on `directory`.
fn refusal(directory: &Directory) -> String {
    run(&["serve", "--listen", "127.0.0.1:0", "--data-dir", directory.text()]).fails_with(2)
}

fn is_marked(directory: &Directory) -> bool {
    directory.path().join("RESTORED").exists()
}

fn create_key(directory: &Directory) -> String {
    let create = ["key", "create", "--scope=*:admin", "--json", "--data-dir", directory.text()];
    bearer(&json(&run(&create).ok()))
}

#[test]
fn a_restore_with_nothing_to_decide_needs_no_further_step() {
    let original = Directory::new();
    let (server, admin) = Server::with_auth(&original);
    finish(server.client(&["create", "demo/a", "--data=kept"]).env("STREAM_AUTH", admin)).ok();
    let (restored, output) = restore(&original, &["--without-keys"]);
    assert_eq!(output.stderr, "");

    // A paused server may lack the settings that name scope streams.
    drop(Server::start(&restored, &["--paused"]));
    assert!(is_marked(&restored));
    assert_eq!(Server::start(&restored, &[]).run(&["read", "demo/a"]).ok(), "kept");
    assert!(!is_marked(&restored));
}

#[test]
fn whatever_would_take_effect_stops_the_server_until_go_live() {
    let cases: [(&[&str], &str); 5] = [
        (&["key", "create", "--scope=demo:read"], "revoked since (1 key)"),
        (&["create", "demo/a", "--ttl=1d"], "have expired, or when they do (1 stream)"),
        (&["create", "demo/a", "--retention=max-age=1d"], "retention rules (1 stream)"),
        (&["subscription", "create", "demo/s", "--stream=a", "--wake-stream=w"], "gives out work"),
        (&["subscription", "create", "demo/s", "--stream=a", "--pool"], "out work (1 pool)"),
    ];
    for (command, effect) in cases {
        let original = Directory::new();
        Server::start(&original, &["--bucket=demo"]).run(command).ok();
        let (restored, output) = restore(&original, &[]);
        let go_live = format!("headwater go-live {}", restored.text());
        let check = ["config", "check", "--data-dir", restored.text()];
        run(&[&check[..], &["--paused"]].concat()).ok();
        for said in [output.stderr, refusal(&restored), run(&check).fails_with(2)] {
            for part in [effect, "key create --data-dir", "serve --paused", &go_live] {
                assert!(said.contains(part), "{part}: {said}");
            }
        }
        assert!(run(&["go-live", restored.text()]).stderr.contains("is live now"));
        assert!(run(&["go-live", restored.text()]).stderr.contains("is already live"));
        Server::start(&restored, &[]).run(&["bucket", "show", "demo"]).ok();
        run(&check).ok();
    }
}

#[test]
fn a_paused_server_accepts_only_the_root_key_and_keys_made_after_the_restore() {
    let original = Directory::new();
    let (server, old) = Server::with_auth(&original);
    let with = |server: &Server, key: &str, args: &[&str]| {
        finish(server.client(args).env("STREAM_AUTH", key)).ok()
    };
    with(&server, &old, &["create", "demo/a", "--data=private"]);
    let link = with(&server, &old, &["link", "demo/a"]);
    let link = link.trim_end().strip_prefix(&server.url).unwrap();
    let (restored, _) = restore(&original, &[]);
    let offline = create_key(&restored);
    assert!(!run(&["verify", restored.text()]).ok().contains("RESTORED"));

    let flags = ["--auth", "--root-key", ROOT, "--anonymous=demo/public:read"];
    let paused = Server::start(&restored, &[&flags[..], &["--paused"]].concat());
    let root = format!("Bearer {ROOT}");
    let online = with(&paused, &root, &["key", "create", "--scope=demo:read", "--json"]);
    for key in [&root, &offline, &bearer(&json(&online))] {
        assert_eq!(with(&paused, key, &["read", "demo/a"]), "private");
    }
    let old_key = format!("Authorization: {old}\r\n");
    for (path, headers) in [("/demo/a", &*old_key), (link, ""), ("/demo/public", "")] {
        let response = send(&paused, "GET", path, headers, "");
        assert!(response.starts_with("HTTP/1.1 503"), "{path}: {response}");
        assert!(response.to_lowercase().contains("retry-after: "), "{path}: {response}");
    }
    assert!(send(&paused, "GET", "/demo/a", "", "").starts_with("HTTP/1.1 401"));
    assert!(run(&["go-live", restored.text()]).fails_with(2).contains("another process"));
    drop(paused);

    run(&["go-live", restored.text()]).ok();
    assert_eq!(with(&Server::start(&restored, &flags), &old, &["read", "demo/a"]), "private");
}

#[test]
fn go_live_refuses_what_is_no_complete_data_directory() {
    let (original, empty) = (Directory::new(), Directory::new());
    create_key(&original);
    assert!(run(&["go-live", empty.text()]).fails_with(2).contains("not a data directory"));
    let (restored, _) = restore(&original, &[]);
    std::fs::write(restored.path().join("RESTORING"), "").unwrap();
    assert!(run(&["go-live", restored.text()]).fails_with(2).contains("has not finished"));
    assert!(is_marked(&restored));
}
