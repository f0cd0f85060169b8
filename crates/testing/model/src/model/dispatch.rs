//! Finds the rules for a request, and passes on what the server has chosen in its response.

use super::identity::{accepts_earlier_revision, replaced};
use super::{Answer, Model, key};
use crate::ask::{Ask, Body, Expect, NAME_CLAIM, Surface};
use crate::check;

impl Model {
    /// Executes a request and returns the expected response.
    pub fn answer(&mut self, ask: &Ask) -> Expect {
        let key = ask.stream.as_ref().map(|id| key(ask.surface, &ask.bucket, id));
        let incarnation =
            |model: &mut Self| Some(model.stream(key.as_ref()?).ok()?.incarnation.clone());
        let is_outdated = key.as_ref().is_some_and(|key| self.names_earlier_revision(ask, key));
        let mut before = incarnation(self);
        let expect = self.dispatch_with_lease(ask).unwrap_or_else(|refusal| refusal);
        if ask.resource == "redactions" && matches!(expect.status, 200 | 410) {
            before = None;
        } else if is_outdated && accepts_earlier_revision(ask) && expect.body != replaced().body {
            self.coverage.count("redaction: earlier revision is accepted", expect.status < 300);
            before = before.and(ask.param("incarnation").map(str::to_owned));
        }
        // A client without the permission learns nothing about the stream.
        let shown = before.or(incarnation(self)).filter(|_| expect.status != 401);
        let mut expect = expect.with_some("stream-incarnation", shown);
        if ask.method == "HEAD" && matches!(expect.body, Body::Problem(_)) {
            expect.headers.retain(|(name, _)| *name != "content-type");
        }
        // The Link header of a 410 response points to the bootstrap on the surface of the request.
        for (_, value) in expect.headers.iter_mut().filter(|(name, _)| *name == "link") {
            let named = ask.param("incarnation").map(|it| format!("?incarnation={it}"));
            let (path, query) = (ask.at("bootstrap"), named.unwrap_or_default());
            *value = format!("<{path}{query}>; rel=\"bootstrap\"");
        }
        expect
    }

    /// Takes what the server chooses from a response that was as expected.
    pub fn learn(&mut self, ask: &Ask, answer: &check::Answer) -> Result<(), String> {
        self.coverage.count("quota refuses a write", answer.status == 507);
        self.coverage.count(
            "response has a placeholder",
            answer.header("stream-snapshot-placeholder").is_some(),
        );
        if let Some(id) = &ask.stream {
            self.count_read(ask, answer);
            return self.learn_identity(ask, &key(ask.surface, &ask.bucket, id), answer);
        }
        if answer.status != 200 || ask.method == "PATCH" {
            return Ok(());
        }
        let body = crate::json::value(&answer.body);
        match ask.subscription() {
            Some((key, verb)) => {
                let has_claim = verb == "ack" && body.get("streams").is_some();
                if has_claim {
                    self.learn_first_messages(&key.0, &body, &answer.body)?;
                }
                if verb == NAME_CLAIM {
                    self.learn_messages_by_bucket(&key.0, &body, &answer.body)?;
                }
                self.learn_subscription(ask, &key, verb, body)
            }
            None if ask.resource == "append" => self.learn_created(ask, &body),
            None if ask.resource == "usage" => self.learn_usage(&ask.bucket, &body),
            None if ask.resource == "changes" => self.learn_changes(ask, &body),
            None => Ok(()),
        }
    }

    pub(super) fn dispatch(&mut self, ask: &Ask) -> Answer {
        let is_id = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "_-".contains(c);
        let fits = (4..=64).contains(&ask.bucket.len()) && ask.bucket.chars().all(is_id);
        if ask.surface != Surface::Base && !fits {
            return Err(Expect::problem(400, "INVALID_BUCKET_ID"));
        }
        if let Some((key, verb)) = ask.subscription() {
            return self.subscription(ask, &key, verb);
        }
        let Some(id) = &ask.stream else {
            return match ask.resource.as_str() {
                "append" => self.multi_append(ask),
                "read" => Ok(self.multi_read(ask)),
                _ => self.bucket(ask),
            };
        };
        if ask.surface != Surface::Base && id.contains("..") {
            return Err(Expect::problem(400, "INVALID_STREAM_ID"));
        }
        let key = key(ask.surface, &ask.bucket, id);
        self.check_query(ask, &key)?;
        let (resource, offset) = match ask.resource.split_once('/') {
            Some((resource, offset)) => (resource, Some(offset)),
            None => (ask.resource.as_str(), None),
        };
        match (ask.method, resource, offset) {
            (_, "restore", _) => self.restore_stream(ask, key, offset),
            ("PUT", "", None) => self.create(ask, key),
            ("POST", "", None) => self.append(ask, &key),
            ("POST", "append-batch", None) => self.batch(ask, &key),
            ("POST", "redactions", None) => self.redact(ask, &key),
            ("GET", "", None) => self.read(ask, &key),
            ("GET", "download", None) => self.download(&key),
            ("HEAD", "", None) => self.head(&key),
            ("DELETE", "", None) => self.delete(ask, &key),
            ("PUT", "snapshot", _) => self.publish(ask, &key, offset),
            ("GET" | "HEAD", "snapshot", None) => self.newest_snapshot(ask, &key),
            ("GET" | "HEAD", "snapshot", Some(at)) => self.snapshot(ask, &key, at),
            ("DELETE", "snapshot", Some(at)) => self.delete_snapshot(&key, at),
            ("PUT", "retention", _) => self.retain(ask, &key, offset),
            ("GET" | "HEAD", "bootstrap", None) => self.bootstrap(ask, &key),
            ("PUT", "retention-rule", None) => self.set_rule(ask, &key),
            ("GET", "attrs", None) => self.attributes(&key),
            ("PUT" | "PATCH", "attrs", None) => self.set_attributes(ask, &key),
            _ => unreachable!("nobody asks {ask}"),
        }
    }
}
