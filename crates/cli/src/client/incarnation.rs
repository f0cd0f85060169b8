//! Keeps the requests of a command on one incarnation of a stream, whose name can be used again.

use std::sync::{Arc, OnceLock};

use clap::builder::{NonEmptyStringValueParser, TypedValueParser as _};
use headwater_client::internal::IncarnationPin;
use http::HeaderMap;

use crate::failure::{Exit, Failure, Outcome, hint};

/// The incarnation from the command line, or else from the first response. Clones share it.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Pin {
    /// Fail unless the stream has this incarnation, which `headwater head` shows.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    #[arg(value_parser = NonEmptyStringValueParser::new().map(|id| IncarnationPin::new(&id)))]
    incarnation: Option<IncarnationPin>,

    #[arg(skip)]
    from_header: IncarnationPin,

    /// For Ursula, which names incarnations, but refuses the parameter `incarnation`.
    #[arg(skip)]
    from_response: Arc<OnceLock<String>>,
}

impl Pin {
    pub(super) fn shared(&self) -> &IncarnationPin {
        self.incarnation.as_ref().unwrap_or(&self.from_header)
    }

    pub(crate) fn incarnation(&self) -> Option<&str> {
        self.shared().get()
    }

    /// Whether the incarnation is from the command line.
    pub(crate) fn is_given(&self) -> bool {
        self.incarnation.is_some()
    }

    /// The incarnation, even if the requests do not name it.
    pub(crate) fn identity(&self) -> Option<&str> {
        self.incarnation().or(self.from_response.get().map(String::as_str))
    }

    /// Fails if the response is about another stream than the first one.
    pub(super) fn check_response(&self, headers: &HeaderMap, what: &str) -> Outcome {
        let found = headers.get("stream-incarnation").and_then(|value| value.to_str().ok());
        let is_same = found.is_none_or(|it| self.from_response.get_or_init(|| it.to_owned()) == it);
        if is_same { Ok(()) } else { Err(replaced(what)) }
    }
}

/// Fails if the stream's offset `now` is below an `earlier` one. On servers without incarnations,
/// this is the only sign of a replacement. Offsets of equal length sort as text on all servers.
pub(crate) fn check_not_shorter(earlier: &str, now: &str, what: &str) -> Outcome {
    if now.len() == earlier.len() && now < earlier { Err(replaced(what)) } else { Ok(()) }
}

/// The part of Headwater's incarnation that a redaction does not change.
pub(crate) fn without_revision(incarnation: &str) -> &str {
    incarnation.split_once('.').map_or(incarnation, |(stream, _)| stream)
}

pub(crate) fn replaced(what: &str) -> Failure {
    Failure::new(Exit::Conflict, what)
        .causes(["the stream was replaced: another stream has its name now"])
        .hint(hint::REPLACED)
}
