//! Prints the parts of a bootstrap, as bytes or as JSON objects.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use crate::failure::{Exit, Failure, Outcome};
use crate::json::is_json;
use crate::output::screen::{Field, json_line, print};

/// Maximum part with `--json`, which keeps a part in memory. The server's default limit for
/// snapshots is 128 MiB.
const PART_BYTES_MAX: usize = 1 << 30;

/// A part that was cut off can begin again. Its bytes are still printed only once.
pub(super) struct Printer {
    /// With `--json`, the bytes of the current part.
    held: Option<Vec<u8>>,
    /// The bytes of the current part since it last began.
    received: usize,
    /// The bytes of the current part that were printed.
    printed: usize,
}

impl Printer {
    pub(super) fn new(as_json: bool) -> Self {
        Self { held: as_json.then(Vec::new), received: 0, printed: 0 }
    }

    /// Begins the next part, or the current one again if it has not ended.
    pub(super) fn begin_part(&mut self) {
        self.received = 0;
        if let Some(held) = &mut self.held {
            held.clear();
        }
    }

    pub(super) fn push(&mut self, piece: &[u8]) -> Outcome {
        let repeated = self.printed.saturating_sub(self.received).min(piece.len());
        self.received += piece.len();
        match &mut self.held {
            Some(_) if self.received > PART_BYTES_MAX => {
                Err(Failure::new(Exit::Failed, "cannot print a part of more than 1 GiB as JSON"))
            }
            Some(held) => {
                held.extend_from_slice(piece);
                Ok(())
            }
            None => {
                self.printed = self.printed.max(self.received);
                print(&piece[repeated..])
            }
        }
    }

    pub(super) fn part_len(&self) -> usize {
        self.received
    }

    /// Ends the current part. `kind` is `snapshot` or `message`.
    pub(super) fn end_part(&mut self, kind: &str, content_type: &str) -> Outcome {
        self.printed = 0;
        let Some(held) = &mut self.held else {
            return if is_json(content_type) { print(b"\n") } else { Ok(()) };
        };
        let bytes: Field = match String::from_utf8(std::mem::take(held)) {
            Ok(text) => ("text", text.into()),
            Err(error) => ("base64", BASE64.encode(error.as_bytes()).into()),
        };
        let fields = [("part", kind.into()), ("content_type", content_type.into()), bytes];
        print(json_line(&fields).as_bytes())
    }
}
