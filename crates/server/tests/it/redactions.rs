//! Redactions (`protocol.md` §31). This file has what their tests share.

mod forks;
mod incarnations;
mod reads;
mod requests;
mod snapshots;

use serde_json::json;
use walkdir::WalkDir;

use crate::support::{Answer, Headwater, Request, eventually, get, head, post};

const SECRET: &str = "4111-1111-2222-3333";
const MASKED: &str = "xxxxxxxxxxxxxxxxxxx";
const CHAT: &str = "/demo/chat";

/// Where [`CHAT`] has the secret, and where its second and last message begins.
const AT: usize = 6;
const SECOND: u64 = 25;

/// Creates [`CHAT`] as text, and returns its incarnation.
fn chat(server: &Headwater) -> String {
    server.text_stream(CHAT, &[&format!("card: {SECRET}"), ", thanks"]);
    incarnation(server, CHAT)
}

fn incarnation(server: &Headwater, path: &str) -> String {
    server.send(head(path)).expect(200).need("stream-incarnation").to_owned()
}

/// The redaction of the secret at `offset`.
pub(crate) fn redaction(path: &str, offset: usize) -> Request {
    let body = json!({ "ranges": [{ "offset": offset, "length": SECRET.len() }] });
    post(format!("{path}/redactions")).json(body.to_string())
}

/// Redacts the secret, and returns the paths in the response.
#[track_caller]
fn redact(server: &Headwater, path: &str, offset: usize) -> Vec<String> {
    let answer = server.send(redaction(path, offset)).expect(200).value();
    let streams = answer["streams"].as_array().unwrap().iter().map(|stream| {
        let path = stream["path"].as_str().unwrap();
        assert_eq!(stream["incarnation"], incarnation(server, path));
        path.to_owned()
    });
    streams.collect()
}

#[track_caller]
fn text(server: &Headwater, target: &str) -> String {
    server.send(get(target)).expect(200).text().to_owned()
}

/// Checks the refusal of a request that names an earlier revision.
#[track_caller]
fn expect_redacted(answer: Answer) -> Answer {
    let answer = answer.problem(409, "STREAM_REPLACED");
    assert_eq!(answer.value()["redacted"], true);
    answer
}

fn files_with_secret(server: &Headwater) -> usize {
    let entries = WalkDir::new(server.config().data_dir).into_iter().flatten();
    let files = entries.filter_map(|entry| std::fs::read(entry.path()).ok());
    files.filter(|bytes| memchr::memmem::find(bytes, SECRET.as_bytes()).is_some()).count()
}

fn has_pending_deletion(server: &Headwater) -> bool {
    !server.send(get("/-/purge")).expect(200).value()["oldest_deletion_age_ms"].is_null()
}

fn purge(server: &Headwater) {
    server.send(post("/-/purge")).expect(202);
    eventually("the end of the purge", || !has_pending_deletion(server));
}
