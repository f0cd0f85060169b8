//! Incarnations and entity tags. Their texts are opaque, so the model takes them from responses.

use serde_json::Value;

use super::{Key, Model, Stream};
use crate::ask::{Ask, Expect};
use crate::check;

/// The expected value of an `ETag`.
pub(super) const ANY_TAG: &str = "\"*";

/// The response to a request that names another incarnation.
pub(super) fn replaced() -> Expect {
    Expect::problem(409, "STREAM_REPLACED")
}

/// Whether a request of this kind may name the incarnation from before a redaction.
pub(super) fn accepts_earlier_revision(ask: &Ask) -> bool {
    matches!(
        (ask.method, ask.resource.as_str()),
        ("HEAD", "") | ("POST", "" | "append-batch" | "redactions")
    )
}

impl Model {
    /// Checks the parameters that every request on a stream can have.
    pub(super) fn check_query(&mut self, ask: &Ask, key: &Key) -> Result<(), Expect> {
        let wanted = ask.param("incarnation");
        if wanted == Some("") || ask.param("ephemeral").or(ask.param("awareness")).is_some() {
            return Err(Expect::problem(400, "INVALID_QUERY"));
        }
        match wanted {
            _ if self.names_earlier_revision(ask, key) && accepts_earlier_revision(ask) => Ok(()),
            Some(wanted) if wanted != self.stream(key)?.incarnation => Err(replaced()),
            _ => Ok(()),
        }
    }

    /// Whether a request names an incarnation that its stream had before a redaction.
    pub(super) fn names_earlier_revision(&self, ask: &Ask, key: &Key) -> bool {
        let earlier = self.streams.get(key).map_or(&[][..], Stream::earlier_incarnations);
        earlier.iter().any(|it| ask.param("incarnation") == Some(it))
    }

    /// Whether a request is malformed, and also names an earlier revision that it may not name.
    /// Either fault refuses it, and the server chooses which one it reports.
    pub fn has_two_faults(&self, ask: &Ask, key: &Key) -> bool {
        if !self.names_earlier_revision(ask, key) || accepts_earlier_revision(ask) {
            return false;
        }
        let mut unnamed = ask.clone();
        unnamed.query.retain(|(name, _)| *name != "incarnation");
        matches!(self.clone().dispatch(&unnamed), Err(Expect { status: 400 | 413 | 415, .. }))
    }

    /// Records the incarnation of a new stream, and the tag of a stream's state.
    pub(super) fn learn_identity(
        &mut self,
        ask: &Ask,
        key: &Key,
        answer: &check::Answer,
    ) -> Result<(), String> {
        if let (201, Some(text)) = (answer.status, answer.header("stream-incarnation")) {
            self.learn_incarnation(key, text)?;
        }
        let is_earlier = self.names_earlier_revision(ask, key);
        let body = || serde_json::from_slice::<Value>(&answer.body).unwrap_or_default();
        if answer.status == 200 && ask.resource == "redactions" {
            self.learn_revisions(&body())?;
        } else if answer.status == 409 && body()["code"] == "STREAM_REPLACED" {
            self.coverage.count("redaction: earlier revision is refused", is_earlier);
            if (body()["redacted"] == true) != is_earlier {
                return Err(format!("the member redacted is not {is_earlier}"));
            }
        }
        let Some(stream) = self.streams.get_mut(key) else { return Ok(()) };
        match answer.header("etag").filter(|_| !ask.resource.starts_with("snapshot")) {
            Some(tag) if ask.method != "GET" => {
                let is_outdated = std::mem::take(&mut stream.sends_outdated_tag) || is_earlier;
                stream.tag = Some((tag.to_owned(), (!is_outdated).then(|| stream.state())));
            }
            Some(tag) if stream.redactions.earlier_read_tags.contains(tag) => {
                return Err(format!("a read before a redaction had the tag {tag} too"));
            }
            tag => stream.redactions.read_tags.extend(tag.map(str::to_owned)),
        }
        Ok(())
    }

    /// Records the incarnation of a stream, which no earlier one may have had.
    pub fn learn_incarnation(&mut self, key: &Key, text: &str) -> Result<(), String> {
        let Some(stream) = self.streams.get_mut(key) else { return Ok(()) };
        text.clone_into(&mut stream.incarnation);
        if self.incarnations.contains(&stream.incarnation) {
            return Err(format!("an earlier stream had the incarnation {text}"));
        }
        self.incarnations.push(text.to_owned());
        Ok(())
    }
}

impl Stream {
    fn state(&self) -> (u64, bool) {
        (self.tail(), self.closed)
    }

    /// Whether `text` is the last tag that the server has sent, and still matches.
    pub(super) fn has_tag(&self, text: &str) -> bool {
        self.tag.as_ref().is_some_and(|(tag, state)| tag == text && *state == Some(self.state()))
    }
}
