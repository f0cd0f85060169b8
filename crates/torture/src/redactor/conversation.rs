//! A stream with secrets, its snapshot and its fork, and the checker of their content.

use headwater_plain_http::{Request, Response};
use serde_json::json;

use crate::log::{Checked, breach};
use crate::rng::hash;

/// The bucket of all conversations.
pub const BUCKET: &str = "redacted";

/// Each message has one secret. That of the last one is never redacted.
const MESSAGES: usize = 4;

/// The most bytes before a secret in its message.
const PADDING_BYTES_MAX: u64 = 3_000;

/// Known facts about a conversation. Its secrets are redacted in order, and each request is
/// repeated until it has a response.
#[derive(Debug, Default)]
pub(super) struct Conversation {
    no: u64,
    /// The number of requests of the set-up that have succeeded.
    set_up: usize,
    /// The first incarnation of the source.
    incarnation: String,
    /// The number of secrets that a response has shown as redacted.
    redacted: usize,
    /// Whether a redaction of the next secret was sent.
    is_in_doubt: bool,
}

impl Conversation {
    pub(super) fn next(&self) -> Self {
        Self { no: self.no + 1, ..Self::default() }
    }

    /// The streams that clients can read. A third of the sources are deleted in the set-up.
    pub(super) fn paths(&self) -> Vec<String> {
        let source = (!self.no.is_multiple_of(3)).then(|| self.source());
        source.into_iter().chain([self.fork()]).collect()
    }

    /// The next request of the set-up, with its possible statuses.
    pub(super) fn set_up_request(&self) -> Option<(Request, &'static [u16])> {
        let all = || {
            let messages: Vec<_> = (0..MESSAGES).map(|no| self.message(no, false)).collect();
            format!("[{}]", messages.join(",")).into_bytes()
        };
        let (source, incarnation) = (self.source(), &self.incarnation);
        Some(match self.set_up {
            0 => (Request::new("PUT", source).body("application/json", all()), &[200, 201]),
            1 => {
                // With the incarnation, a request that arrives late cannot bring a secret back.
                let path = format!("{source}/snapshot?record={MESSAGES}&incarnation={incarnation}");
                (Request::new("PUT", path).body("application/json", all()), &[204])
            }
            2 => {
                (Request::new("PUT", self.fork()).header("Stream-Forked-From", source), &[200, 201])
            }
            3 if self.paths().len() == 1 => (Request::new("DELETE", source), &[204, 410]),
            _ => return None,
        })
    }

    pub(super) fn note_set_up(&mut self, response: &Response) {
        if self.set_up == 0 {
            self.incarnation = response.header("stream-incarnation").unwrap_or_default().into();
        }
        self.set_up += 1;
    }

    /// The redaction of the next secret at `path`, unless only the last one is left.
    pub(super) fn send_redaction(&mut self, path: &str) -> Option<Request> {
        let no = Some(self.redacted).filter(|no| no + 1 < MESSAGES)?;
        let start: usize = (0..no).map(|earlier| self.message(earlier, false).len() + 1).sum();
        let (message, secret) = (self.message(no, false), self.secret(no));
        let range = json!({"offset": start + message.find(&secret)?, "length": secret.len()});
        self.is_in_doubt = true;
        Some(Request::new("POST", format!("{path}/redactions")).json(&json!({"ranges": [range]})))
    }

    pub(super) fn note_redacted(&mut self) {
        (self.redacted, self.is_in_doubt) = (self.redacted + 1, false);
    }

    /// The number of the message whose secret is redacted next.
    pub(super) fn next_message(&self) -> usize {
        self.redacted
    }

    pub(super) fn redacted_secrets(&self) -> impl Iterator<Item = String> {
        (0..self.redacted).map(|no| self.secret(no))
    }

    pub(super) fn kept_secret(&self) -> String {
        self.secret(MESSAGES - 1)
    }

    /// Checks that a part of the conversation has no redacted secret.
    pub(super) fn check_part(&self, body: &str) -> Checked {
        match self.redacted_secrets().find(|secret| body.contains(secret)) {
            Some(secret) => breach!("it has the redacted {secret}"),
            None => Ok(()),
        }
    }

    /// Also checks that `body` has each message, and that only redacted secrets have changed.
    pub(super) fn check_whole(&mut self, body: &str) -> Checked {
        if self.is_in_doubt && body.contains(&self.message(self.redacted, true)) {
            self.note_redacted();
        }
        self.check_part(body)?;
        match (0..MESSAGES).find(|no| !body.contains(&self.message(*no, *no < self.redacted))) {
            Some(no) => breach!("message {no} differs after {} redactions", self.redacted),
            None => Ok(()),
        }
    }

    fn source(&self) -> String {
        format!("/{BUCKET}/chat-{}", self.no)
    }

    fn fork(&self) -> String {
        format!("{}-fork", self.source())
    }

    fn secret(&self, message: usize) -> String {
        format!("secret-{:016x}", hash(self.no, &[message as u64]))
    }

    fn message(&self, no: usize, is_redacted: bool) -> String {
        let secret = self.secret(no);
        let secret = if is_redacted { "x".repeat(secret.len()) } else { secret };
        let padding = hash(self.no, &[no as u64, 0]) % PADDING_BYTES_MAX;
        let padding: String = (0..padding).map(|_| '.').collect();
        format!(r#"{{"no":{no},"text":"{padding}<{secret}>"}}"#)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(conversation: &Conversation, redacted: &[usize]) -> String {
        (0..MESSAGES).map(|no| conversation.message(no, redacted.contains(&no))).collect()
    }

    #[test]
    fn a_redaction_without_a_response_may_have_happened_but_is_never_undone() {
        let mut conversation = Conversation::default();
        let [before, after] = [&[][..], &[0]].map(|redacted| body(&conversation, redacted));
        assert!(conversation.check_whole(&after).is_err(), "nobody has asked for it");
        conversation.send_redaction("/any").unwrap();
        assert_eq!(conversation.check_whole(&before), Ok(()));
        assert_eq!(conversation.check_whole(&after), Ok(()));
        assert!(conversation.check_whole(&before).is_err());
    }

    #[test]
    fn a_secret_in_a_snapshot_and_a_change_of_other_bytes_are_detected() {
        let mut conversation = Conversation::default();
        conversation.note_redacted();
        let right = body(&conversation, &[0]);
        assert_eq!(conversation.check_whole(&right), Ok(()));
        let with_snapshot = body(&conversation, &[]) + &right;
        for wrong in [with_snapshot, body(&conversation, &[0, 1]), right.replacen("x>", "xx", 1)] {
            assert!(conversation.check_whole(&wrong).is_err());
        }
    }
}
