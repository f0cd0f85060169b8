//! JSON with the member name that `serde_json` reserves for itself is as good as any other.

use crate::fake::{answer, listen};
use crate::support::{DEMO, Directory, Server, send};

const MESSAGE: &str = r#"{"data":{"$serde_json::private::RawValue":"{}"}}"#;

#[test]
fn an_append_to_many_streams_stores_such_messages_and_attributes_and_a_search_finds_them() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let attrs = format!(r#"{{"last":{MESSAGE},"tags":[{MESSAGE},"x"]}}"#);
    let body = format!(
        r#"{{"appends":[{{"stream":"a","messages":[{MESSAGE}],"create":{{"attrs":{attrs}}}}}]}}"#
    );
    let headers = format!("Content-Type: application/json\r\nContent-Length: {}\r\n", body.len());
    let response = send(&server, "POST", "/-/append/demo", &headers, &body);
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert_eq!(server.run(&["read", "demo/a"]).ok(), format!("[{MESSAGE}]"));
    assert_eq!(server.run(&["ls", "demo", "--attr=tags=x", "--json"]).ok().lines().count(), 1);
    assert_eq!(server.run(&["attrs", "get", "demo/a"]).ok().trim_end(), attrs);
}

#[test]
fn attributes_that_have_only_such_a_member_are_not_taken_for_empty() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let attrs = r#"{"$serde_json::private::RawValue":"{}"}"#;
    let response = send(&server, "PUT", "/demo/a", &format!("Stream-Attrs: {attrs}\r\n"), "");
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
    assert_eq!(server.run(&["attrs", "get", "demo/a"]).ok().trim_end(), attrs);
}

#[test]
fn append_takes_several_such_values() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[]");
    let input = format!("{MESSAGE}\n[{MESSAGE}]\n{MESSAGE}\n");
    for flag in ["-", "--lines", "--batch"] {
        server.run_with(&["append", "demo/a", flag], input.as_bytes()).ok();
    }
    assert_eq!(server.run(&["read", "demo/a", "--json"]).ok(), format!("{MESSAGE}\n").repeat(9));
}

#[test]
fn import_copies_such_a_message_from_another_server() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let url = listen(|request| {
        let headers = "Content-Type: application/json\r\nStream-Next-Offset: end\r\n\
                       Stream-Up-To-Date: true\r\n";
        let path = request.line.split([' ', '?']).nth(1);
        let response = match (path, request.line.starts_with("HEAD")) {
            (Some("/v1/stream/a"), true) => answer("200 OK", headers, ""),
            (Some("/v1/stream/a"), false) => answer("200 OK", headers, &format!("[{MESSAGE}]")),
            _ => answer("404 Not Found", "", ""),
        };
        response.into_bytes()
    });
    server.run(&["import", &format!("{url}/v1/stream/a")]).ok();
    assert_eq!(server.run(&["read", "/v1/stream/a"]).ok(), format!("[{MESSAGE}]"));
}
