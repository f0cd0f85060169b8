//! Output on a terminal, which `script` of util-linux provides.

use std::process::Command;

use crate::support::{DEMO, Directory, Server, finish};

/// What a terminal of `width` shows of a client command.
fn shown(server: &Server, width: usize, args: &str) -> String {
    finish(&mut on_terminal(server, width, args)).ok().replace("\r\n", "\n")
}

/// A client command on a terminal of `width`.
pub(crate) fn on_terminal(server: &Server, width: usize, args: &str) -> Command {
    let line = format!("stty cols {width} rows 24; \"$BINARY\" --color never {args}");
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
    script.envs([("SHELL", "/bin/sh"), ("TERM", "xterm"), ("STREAM_URL", &server.url)]);
    script.env("BINARY", env!("CARGO_BIN_EXE_headwater"));
    script
}

#[test]
#[ignore = "needs script of util-linux"]
fn create_prints_created_once_and_read_ends_with_a_newline() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let created = shown(&server, 80, "create demo/a --data text");
    assert_eq!(created.matches("created").count(), 1, "{created}");
    assert_eq!(shown(&server, 80, "read demo/a"), "text\n");
    server.run(&["append", "demo/a", "\n"]).ok();
    assert_eq!(shown(&server, 80, "read demo/a"), "text\n");
    server.run(&["append", "demo/a", "end", "--close"]).ok();
    assert_eq!(shown(&server, 80, "tail demo/a --offset -1"), "text\nend\ndemo/a is closed\n");
}

#[test]
#[ignore = "needs script of util-linux"]
fn a_listing_fits_the_terminal_width_and_escapes_bidi_controls() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a\u{202e}b", "--retention", "max-age=7d"]).ok();
    server.run(&["create", "demo/日本語"]).ok();
    for width in [60, 80, 100, 200] {
        let table = shown(&server, width, "ls demo");
        assert!(table.lines().all(|line| console::measure_text_width(line) <= width), "{table}");
        for part in ["\na\\u{202e}b  Open", "\n日本語      Open", "max-age=7d"] {
            assert!(table.contains(part), "{part}: {table}");
        }
        assert_eq!(table.contains("CREATED"), width == 200, "{table}");
    }
    assert!(!shown(&server, 80, "head demo/a\u{202e}b").contains('\u{202e}'));
    assert!(server.run(&["ls", "demo"]).ok().starts_with("a\u{202e}b\t"));
}

#[test]
#[ignore = "needs script of util-linux"]
fn an_import_shows_its_progress() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--data", "text"]).ok();
    let screen = shown(&server, 100, "import $STREAM_URL/demo/a --as demo/b");
    for part in ["4 B of 4 B", "copying demo/b", "verifying demo/b"] {
        assert!(screen.contains(part), "{part}: {screen:?}");
    }
}

#[test]
#[ignore = "needs script of util-linux"]
fn content_cannot_control_a_terminal_without_raw() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let text = "\"a\u{9b}2J\"";
    server.run(&["create", "demo/a", "--data", text]).ok();
    server.run(&["attrs", "set", "demo/a", &format!("{{\"b\":{text}}}")]).ok();
    server.run(&["append", "demo/a", "\x1b]0;title\x07", "--close"]).ok();
    server.run_with(&["snapshot", "put", "demo/a", "-", "--offset=7"], text.as_bytes()).ok();
    for command in [
        "read",
        "tail --offset=oldest",
        "bootstrap",
        "bootstrap --json",
        "snapshot get",
        "attrs get",
    ] {
        let escaped = shown(&server, 80, &format!("{command} demo/a"));
        assert!(escaped.contains("a\\u009b2J"), "{command}: {escaped:?}");
        assert!(!escaped.contains(['\x1b', '\x07', '\u{9b}']), "{command}: {escaped:?}");
    }
    let exact = format!("{text}\x1b]0;title\x07");
    assert_eq!(server.run(&["read", "demo/a"]).ok(), exact);
    for args in ["read demo/a --raw", "--raw --timeout 1m read demo/a"] {
        assert_eq!(shown(&server, 80, args), format!("{exact}\n"));
    }
}

#[test]
#[ignore = "needs script of util-linux"]
fn the_question_about_a_rule_spells_out_its_units() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1]");
    let mut script = on_terminal(&server, 200, "retention-rule demo/a max-age=12m");
    let asked = finish(&mut script).stdout;
    assert!(asked.contains("older than 12 minutes? [y/N]"), "{asked}");
}
