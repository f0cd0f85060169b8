//! The portable implementation of the `platform` modules, selected by its variable.

use std::process::Command;

use crate::support::{Directory, Server, headwater, send};

fn portable() -> Command {
    let mut command = headwater();
    command.env("HEADWATER_TEST_PORTABLE", "1");
    command
}

#[test]
fn a_portable_server_serves_a_long_stream_from_its_files_after_a_restart() {
    let directory = Directory::new();
    let args = ["serve", "--listen", "127.0.0.1:0", "--bucket", "demo"];
    let text = "0123456789\n".repeat(300_000);
    let server = Server::of(portable(), &directory, &args);
    server.run(&["create", "demo/a", "--content-type", "text/plain"]).ok();
    server.run_with(&["append", "demo/a"], text.as_bytes()).ok();
    assert_eq!(server.stop().code, Some(0));

    let server = Server::of(portable(), &directory, &args);
    assert!(server.run(&["read", "demo/a"]).ok() == text);
    let metrics = send(&server, "GET", "/-/metrics", "", "");
    for name in ["process_cpu_seconds_total", "process_open_fds", "process_max_fds"] {
        assert!(metrics.contains(&format!("\n{name} ")), "{name}: {metrics}");
    }
    assert!(!metrics.contains("\nprocess_threads "), "only /proc has this: {metrics}");
    let stopped = server.stop();
    assert!(stopped.stderr.contains("HEADWATER_TEST_PORTABLE is set"), "{}", stopped.stderr);
}
