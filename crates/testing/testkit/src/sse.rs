//! A parser of server-sent events, written from the HTML standard (§9.2.6) and not from the server.
//! Unlike a browser, it panics on invalid UTF-8 and on unknown fields.

use std::mem::take;

/// Parses an event stream that arrives in chunks.
#[derive(Debug, Default)]
pub struct Parser {
    /// Number of bytes that have been parsed.
    parsed: usize,
    name: String,
    data: String,
}

impl Parser {
    /// The type and the data of the next event in `stream`, which holds all bytes so far. `ended`
    /// says that no more follow.
    pub fn event(&mut self, stream: &[u8], ended: bool) -> Option<(String, String)> {
        loop {
            let line = self.line(stream, ended)?;
            if line.is_empty() {
                let (name, mut data) = (take(&mut self.name), take(&mut self.data));
                if data.pop().is_some() {
                    return Some((name, data));
                }
            }
            let (field, value) = line.split_once(':').unwrap_or((line, ""));
            let value = value.strip_prefix(' ').unwrap_or(value);
            match field {
                "event" => value.clone_into(&mut self.name),
                "data" => self.data.extend([value, "\n"]),
                "" | "id" | "retry" => {}
                other => panic!("no such field: {other:?}"),
            }
        }
    }

    /// The next whole line. A CR ends one only when it is known what follows.
    fn line<'a>(&mut self, stream: &'a [u8], ended: bool) -> Option<&'a str> {
        let rest = &stream[self.parsed..];
        let end = rest.iter().position(|byte| matches!(byte, b'\r' | b'\n'))?;
        self.parsed += match (rest[end], rest.get(end + 1)) {
            (b'\r', Some(b'\n')) => end + 2,
            (b'\r', None) if !ended => return None,
            _ => end + 1,
        };
        Some(str::from_utf8(&rest[..end]).expect("events are UTF-8"))
    }
}

/// The types and data of all events of a stream. The last one must be complete.
pub fn parse(stream: &[u8]) -> Vec<(String, String)> {
    let mut parser = Parser::default();
    let events = std::iter::from_fn(|| parser.event(stream, true)).collect();
    let Parser { parsed, name, data } = parser;
    assert!(parsed == stream.len() && name.is_empty() && data.is_empty(), "an incomplete event");
    events
}
