//! Where `headwater read` ends, on a stream that grows meanwhile.

use std::sync::mpsc;

use crate::chunks::{LOG, proxy, with_log};
use crate::fake::answer;
use crate::support::{Directory, Server, finish, numbered};

const SMALL_PAGES: &[&str] = &["--read-page-size=4KiB"];

/// JSON strings, of which four fill a page.
fn messages(count: u32) -> String {
    numbered(count, |n| format!("\"{n:01000}\""))
}

fn fill(server: &Server, stream: &str) {
    server.run_with(&["append", stream, "--batch"], messages(10).as_bytes()).ok();
}

#[test]
fn read_ends_although_each_page_is_followed_by_a_longer_append() {
    let directory = Directory::new();
    let server = with_log(&directory, SMALL_PAGES);
    server.create_json("demo/array", "[]");
    server.create_json("demo/lines", "[]");
    for words in [&["read", LOG][..], &["read", "demo/array"], &["read", "demo/lines", "--json"]] {
        fill(&server, words[1]);
        let mut writer = server.client(&["append", words[1], "--batch", &messages(8)]);
        let mut appends = 0..10;
        let url = proxy(&server, move |_, pass_on| {
            let response = pass_on();
            if appends.next().is_some() {
                finish(&mut writer).ok();
            }
            response
        });
        let printed = server.run(&[words, &["--url", &url]].concat()).ok();
        // It has asked for the tail after one append, so that was behind 18 messages.
        let count = printed.matches('"').count() / 2;
        assert!((18..=22).contains(&count), "{words:?}: {count}");
        assert_eq!(printed.starts_with('['), printed.ends_with(']'));
    }
}

#[test]
fn read_asks_for_the_tail_at_most_once_and_is_complete_without_a_usable_response() {
    let directory = Directory::new();
    let server = with_log(&directory, SMALL_PAGES);
    fill(&server, LOG);
    let old = format!("Stream-Next-Offset: {:020}\r\nStream-Up-To-Date: true\r\n", 0);
    for response in [answer("400 Bad Request", "", ""), answer("200 OK", &old, "")] {
        let (asked, questions) = mpsc::channel();
        let url = proxy(&server, move |request, pass_on| {
            if !request.line.contains("offset=now") {
                return pass_on();
            }
            asked.send(()).expect("the test listens");
            response.clone().into_bytes()
        });
        assert!(server.run(&["read", LOG, "--url", &url]).ok() == messages(10));
        assert_eq!(questions.try_iter().count(), 1);
        let last_line = format!("--offset={:020}", messages(9).len());
        server.run(&["read", LOG, &last_line, "--url", &url]).ok();
        assert_eq!(questions.try_iter().count(), 0);
    }
}
