//! Hints for errors of the server: the next command, or what to change. Many commands get the same
//! errors, so a hint that depends on the flags of a command is set by that command.

use std::io;

use headwater_connector::CertificateFault;
use http::StatusCode;

use crate::address::StreamAddress;
use crate::failure::problem::Problem;
use crate::text::printable;

/// The bucket and stream of a request, quoted for a shell.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Subject {
    bucket: Option<String>,
    stream: Option<String>,
}

impl Subject {
    pub(crate) fn bucket(name: &str) -> Self {
        Self { bucket: Some(shell(name)), stream: None }
    }

    /// A request about a stream, and its bucket if it has one.
    pub(crate) fn stream(address: &StreamAddress, bucket: Option<&str>) -> Self {
        Self { bucket: bucket.map(shell), stream: Some(printable(&shell(&address.to_string()))) }
    }
}

/// The hint for a stream that is not the expected incarnation.
pub(crate) const REPLACED: &str = "the stream was deleted and created again, or restored from a \
    backup; saved offsets do not apply to it, so check it with `headwater head` and start again";

const REDACTED: &str = "the stream was redacted; offsets still apply with its new incarnation, \
    which `headwater head` shows, but copies of its messages may have the redacted text";

/// For a redirect, and for a response that is not the server's.
pub(crate) const WRONG_URL: &str = "set --url or STREAM_URL to an address that leads to the server \
    without a redirect or a sign-in page";

/// The hint for an error response, if there is one.
pub(crate) fn for_refusal(
    status: StatusCode,
    problem: &Problem,
    subject: &Subject,
) -> Option<String> {
    let code = problem.code.as_deref().unwrap_or_default();
    for_bucket_limit(problem, subject)
        .or_else(|| problem.is_gap.then(|| for_gap(subject.stream.as_deref().unwrap_or("STREAM"))))
        .or_else(|| problem.is_redacted.then(|| REDACTED.to_owned()))
        .or_else(|| next_command(code, subject))
        .or_else(|| advice(code).map(str::to_owned))
        .or_else(|| for_status(status).map(str::to_owned))
}

/// The hint for discarded messages that no snapshot covers. `stream` is quoted for a shell.
pub(crate) fn for_gap(stream: &str) -> String {
    format!("`headwater read {stream}` reads the messages that are left")
}

/// The hint for a limit that was set for the bucket. The names of settings have no underscores.
fn for_bucket_limit(problem: &Problem, subject: &Subject) -> Option<String> {
    let flag = problem.limit_name.as_ref()?.strip_prefix("max_")?.replace('_', "-");
    let bucket = subject.bucket.as_deref().unwrap_or("BUCKET");
    Some(format!(
        "`headwater usage {bucket}` shows what the bucket uses; an operator raises the limit with \
         `headwater limits set {bucket} --max-{}`",
        printable(&flag)
    ))
}

/// The next command, with the bucket or stream of the request.
fn next_command(code: &str, subject: &Subject) -> Option<String> {
    let bucket = subject.bucket.as_deref().unwrap_or("BUCKET");
    let stream = subject.stream.as_deref().unwrap_or("STREAM");
    let hint = match code {
        "BUCKET_NOT_FOUND" => format!("`headwater bucket create {bucket}` creates it"),
        "BUCKET_EXISTS" => format!("`headwater bucket show {bucket}` shows it"),
        "BUCKET_NOT_EMPTY" => format!(
            "`headwater ls {bucket}` lists its streams; `headwater bucket rm {bucket} \
             --with-streams` deletes them, but not their forks in other buckets"
        ),
        "STREAM_NOT_FOUND" if subject.bucket.is_none() => {
            format!("`headwater create {stream}` creates it")
        }
        "STREAM_NOT_FOUND" => format!(
            "`headwater create {stream}` creates it; `headwater ls {bucket}` lists what is there"
        ),
        "STREAM_EXISTS" => format!("`headwater head {stream}` shows how it was created"),
        "STREAM_DELETED" | "STREAM_HELD" => format!(
            "`headwater forks {stream}` lists its forks; the name is free again once they are \
             deleted"
        ),
        "STREAM_CLOSED" => format!("`headwater fork {stream} NEW` continues it under another name"),
        "OFFSET_TRIMMED" => {
            format!(
                "`headwater bootstrap {stream}` reads the snapshot and all later messages; \
                 `headwater read {stream}` reads the messages that are left"
            )
        }
        "OFFSET_NOT_A_BOUNDARY" => format!(
            "use an offset that the server returned; `headwater head {stream}` shows the newest"
        ),
        "OFFSET_BEYOND_TAIL" | "RECORD_OUT_OF_RANGE" | "RECORD_MISMATCH" => {
            format!("`headwater head {stream}` shows where it ends")
        }
        "SNAPSHOT_NOT_FOUND" => {
            format!("`headwater snapshot put {stream} FILE --offset OFFSET` publishes one")
        }
        "SNAPSHOT_STALE" | "SNAPSHOT_CONFLICT" | "SNAPSHOT_MATCH_FAILED" => {
            format!("`headwater snapshot show {stream}` shows the visible one")
        }
        "RETENTION_NEEDS_SNAPSHOT" => format!(
            "publish a snapshot that covers the discarded part first: `headwater snapshot put \
             {stream} FILE --offset OFFSET`"
        ),
        "RETENTION_BEYOND_SNAPSHOT" => format!(
            "`headwater snapshot show {stream}` shows the highest offset that can be discarded"
        ),
        "RETENTION_BACKWARDS" => {
            format!("`headwater head {stream}` shows the boundary; it only moves forward")
        }
        "SUBSCRIPTION_NOT_FOUND" => {
            format!("`headwater subscription ls {bucket}` lists what is there")
        }
        _ => return None,
    };
    Some(hint)
}

/// Advice on the refused command.
fn advice(code: &str) -> Option<&'static str> {
    let hint = match code {
        "INVALID_BUCKET_ID" => "a bucket name has 4 to 64 characters of a-z, 0-9, _ and -",
        "FORK_SOURCE_DELETED" => {
            "the name is free again once the last fork of that stream is deleted"
        }
        "STREAM_REPLACED" => REPLACED,
        "INVALID_OFFSET" => "use an offset that this server has returned for this stream",
        "SUBSCRIPTION_PAUSED" => {
            "`headwater subscription resume` resumes it, unless the server runs with --paused"
        }
        "METHOD_NOT_ALLOWED" | "NOT_FOUND" => "check --url, and that it leads to Headwater",
        "CONTENT_TYPE_MISMATCH" => "`headwater head` shows the content type of a stream",
        "RECORDS_NEED_JSON" => "only application/json streams have records; others have offsets",
        "PRODUCER_FENCED" => {
            "a newer epoch of this producer is active; to take over, raise --producer-epoch and \
             start with --producer-seq 0"
        }
        "PRODUCER_EPOCH_START" => "a new epoch starts with --producer-seq 0",
        "PRODUCER_GAP" => "send the missing sequence numbers first",
        // The server's message says which setting raises the limit.
        "PRODUCER_LIMIT" => "use a --producer-id that the stream has already",
        "STREAM_SEQ_CONFLICT" => "--seq must be greater than the last one, compared byte by byte",
        "INVALID_JSON" => "text in JSON needs double quotes, like '{\"text\":\"hello\"}'",
        "BODY_TOO_LARGE" => {
            "--max-append-size and --max-snapshot-size of `headwater serve` set the limits"
        }
        "MESSAGE_TOO_LARGE" | "TOO_MANY_MESSAGES" => "append the data in smaller pieces",
        "FORK_SOURCE_NOT_FOUND" => "`headwater ls BUCKET` lists the streams that can be forked",
        "FORK_OFFSET_BEYOND_TAIL" => "`headwater head SOURCE` shows where the source ends",
        "FORK_UNCOVERED" | "FORK_OFFSET_TRIMMED" => {
            "data before the source's snapshot are gone; fork at the snapshot's offset or above"
        }
        "BUCKET_BYTES_LIMIT" => {
            "the bucket is full: delete streams, or discard old data with `headwater retain`"
        }
        "MEMORY_FULL" => {
            "delete streams, or raise --memory of `headwater serve` or the limit of its container"
        }
        "INVALID_RETENTION_RULE" => "`headwater retention-rule --help` lists the directives",
        "SUBSCRIPTION_ALREADY_EXISTS" => {
            "`headwater subscription show` shows its settings, `headwater subscription update` \
             changes them, and `headwater subscription link` adds streams"
        }
        "SUBSCRIPTION_LIMIT" | "SUBSCRIPTION_LINK_LIMIT" => {
            "--max-subscriptions and --max-subscription-links of `headwater serve` set the limits \
             of each bucket; `headwater subscription ls` shows their use"
        }
        "WEBHOOK_URL_REJECTED" => {
            "use https and a public address; --webhook-allow of `headwater serve` allows private \
             networks and hosts, --webhook-loopback the server's own machine"
        }
        "WEBHOOK_KEY_LIMIT" => "try again in 10 minutes, when old keys are no longer published",
        "ALREADY_CLAIMED" => "try again when that worker is done, or its lease is over",
        "LEASE_LIMIT" => "try again when workers have finished some streams of the pool",
        "NO_PENDING_WORK" => "`headwater tail` on the wake stream shows when there is work",
        "FENCED" | "TOKEN_EXPIRED" => {
            "claim again; `headwater subscription ack --extend` keeps a lease during long work"
        }
        "TOKEN_INVALID" => {
            "use a wake of this subscription, claimed with a key that is still valid"
        }
        "UNAVAILABLE" => "try again later; the server's log has the reason",
        "disk_full" => "the server's disk is full; reads and deletes still work",
        "disk_failed" => "the server cannot write to its disk; its log has the reason",
        "draining" => "the server is shutting down",
        "no_certificate" => {
            "the server is waiting for its first certificate; its log has the reason"
        }
        "HOST_NOT_ALLOWED" => "use a host name that the server's --allowed-hosts contains",
        _ => return None,
    };
    Some(hint)
}

/// The hint for a status whose error code has none.
fn for_status(status: StatusCode) -> Option<&'static str> {
    match status {
        StatusCode::UNAUTHORIZED => {
            Some("set STREAM_AUTH or --auth to the Authorization header, like \"Bearer TOKEN\"")
        }
        StatusCode::FORBIDDEN => {
            Some("set STREAM_AUTH or --auth to a credential whose scopes allow this")
        }
        StatusCode::INSUFFICIENT_STORAGE => {
            Some("the server's disk is full and nothing was changed; deletes still work")
        }
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
            Some("the server is overloaded; try again later")
        }
        _ => None,
    }
}

/// The hint for a request that has got no response.
pub(crate) fn for_no_response(error: &io::Error) -> String {
    let certificate = CertificateFault::of(error);
    let hint = match error.kind() {
        _ if certificate == Some(CertificateFault::MarkedAsCa) => {
            "the server uses a CA certificate as its own; create one that is not a CA, as \
             `openssl req -x509` does with -addext basicConstraints=critical,CA:FALSE"
        }
        _ if certificate.is_some() => "--ca or STREAM_CA sets the CA, or the certificate, to trust",
        io::ErrorKind::BrokenPipe
        | io::ErrorKind::ConnectionReset
        | io::ErrorKind::UnexpectedEof => {
            "the server closed the connection during the request: it may have stopped, or the \
             body may exceed its limit"
        }
        _ => {
            "is a server running? `headwater dev` starts one on this machine; --url or \
             STREAM_URL sets another"
        }
    };
    hint.to_owned()
}

/// Quotes `word` for a shell.
pub(crate) fn shell(word: &str) -> String {
    shell_escape::unix::escape(word.into()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hint(status: u16, code: &str, subject: &Subject) -> Option<String> {
        let problem = Problem { code: Some(code.to_owned()), ..Problem::default() };
        for_refusal(StatusCode::from_u16(status).unwrap(), &problem, subject)
    }

    #[test]
    fn a_hint_is_a_command_that_can_be_pasted() {
        let address: StreamAddress = "demo/a b".parse().unwrap();
        let subject = Subject::stream(&address, address.bucket());
        assert_eq!(
            hint(404, "BUCKET_NOT_FOUND", &subject).unwrap(),
            "`headwater bucket create demo` creates it"
        );
        assert_eq!(
            hint(410, "OFFSET_TRIMMED", &subject).unwrap(),
            "`headwater bootstrap 'demo/a b'` reads the snapshot and all later messages; \
             `headwater read 'demo/a b'` reads the messages that are left"
        );
    }

    #[test]
    fn unknown_codes_fall_back_to_the_status() {
        let subject = Subject::bucket("demo");
        assert!(hint(401, "NEW", &subject).unwrap().contains("STREAM_AUTH"));
        assert!(hint(507, "NEW", &subject).unwrap().contains("disk"));
        assert_eq!(hint(400, "NEW", &subject), None);
    }

    #[test]
    fn shell_arguments_are_quoted_when_needed() {
        assert_eq!(shell("demo/hello-1.2"), "demo/hello-1.2");
        assert_eq!(shell("a b"), "'a b'");
        assert_eq!(shell("it's"), r"'it'\''s'");
        assert_eq!(shell("$(x)"), "'$(x)'");
        assert_eq!(shell(""), "''");
    }
}
