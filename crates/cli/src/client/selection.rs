//! Names for many streams: a bucket or `/v1/stream`, optionally with a prefix.

use std::str::FromStr;

use derive_more::Display;
use headwater_client::escape;
use headwater_contract::member;
use headwater_core::wire::path::parse_stream;
use http::Method;
use serde_json::Value;

use crate::address::{BadAddress, BaseUrl, StreamAddress};
use crate::client::{Call, Client};
use crate::failure::hint::Subject;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::table::{Column, Kind};
use crate::text::printable;

/// What contains streams and subscriptions.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
pub(crate) enum Namespace {
    Bucket(String),
    /// `/v1/stream`.
    #[display("/v1/stream")]
    Base,
}

/// An argument that names a stream or a namespace.
#[derive(Debug, Clone)]
pub(crate) enum Name {
    Stream(StreamAddress),
    Namespace(Namespace),
}

/// The streams of a namespace whose names have a prefix.
#[derive(Debug)]
pub(crate) struct Selection {
    namespace: Namespace,
    prefix: Option<String>,
}

impl Namespace {
    /// The namespace that `stream` has on the server of `client`.
    pub(crate) fn of(client: &Client, stream: &StreamAddress) -> Self {
        client.bucket(stream).map_or(Self::Base, |name| Self::Bucket(name.to_owned()))
    }

    /// The address of the stream `name` in it.
    pub(crate) fn stream(&self, name: &str) -> Result<StreamAddress, Failure> {
        let text = format!("{self}/{name}");
        text.parse().map_err(|error| {
            let what = format!("{} is not a stream name", printable(&text));
            Failure::because(Exit::Usage, what, &error)
        })
    }

    pub(crate) fn subscriptions_path(&self) -> String {
        match self {
            Self::Bucket(name) => format!("/-/subscriptions/{}", escape(name)),
            Self::Base => "/v1/stream/__ds/subscriptions".to_owned(),
        }
    }

    /// The listing of its subscriptions.
    pub(crate) fn subscriptions<'a>(&self, client: &'a Client) -> Call<'a> {
        let what = format!("list the subscriptions of {self}");
        client.call(Method::GET, &self.subscriptions_path(), what).about(self.subject())
    }

    pub(crate) fn subject(&self) -> Subject {
        Subject::bucket(&self.to_string())
    }
}

impl FromStr for Namespace {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.strip_prefix("/ds/").unwrap_or(text) {
            "/v1/stream" => Ok(Self::Base),
            name if name.is_empty() || name.contains('/') => Err("expected BUCKET or /v1/stream"),
            name => Ok(Self::Bucket(name.to_owned())),
        }
    }
}

impl FromStr for Name {
    type Err = BadAddress;

    fn from_str(text: &str) -> Result<Self, BadAddress> {
        text.parse().map(Self::Namespace).or_else(|_| text.parse().map(Self::Stream))
    }
}

impl Selection {
    /// For a namespace that needs no translation, such as one from [`Namespace::of`].
    pub(crate) fn exact(namespace: Namespace, prefix: Option<String>) -> Self {
        Self { namespace, prefix }
    }

    /// If `url` ends in `/v1/stream`, the name of a bucket stands for the paths below that name.
    pub(crate) fn new(namespace: &Namespace, prefix: Option<&str>, url: &BaseUrl) -> Self {
        match namespace {
            Namespace::Bucket(name) if url.is_of_base() => Self {
                namespace: Namespace::Base,
                prefix: Some(format!("{name}/{}", prefix.unwrap_or_default())),
            },
            _ => Self { namespace: namespace.clone(), prefix: prefix.map(str::to_owned) },
        }
    }

    pub(crate) fn listing<'a>(&self, client: &'a Client) -> Call<'a> {
        let Self { namespace, prefix } = self;
        let path = match namespace {
            Namespace::Bucket(name) => &format!("/{}/streams", escape(name)),
            Namespace::Base => "/-/streams",
        };
        let call = client.call(Method::GET, path, format_args!("list the streams of {namespace}"));
        call.about(namespace.subject()).query_if("prefix", prefix.as_deref())
    }

    pub(crate) fn columns(&self) -> &'static [Column] {
        if self.namespace == Namespace::Base { BASE_STREAMS } else { STREAMS }
    }

    /// Calls `each` with the streams of each page of the listing.
    pub(crate) fn each_page(
        &self,
        client: &Client,
        mut each: impl FnMut(&[StreamAddress]) -> Outcome,
    ) -> Outcome {
        let last = self
            .listing(client)
            .pages_while(|page| each(&self.streams_of(page)?).map(|()| true))?;
        if last[member!(Page.has_more)] == true {
            return Err(self.bad_listing("it ends before its last page"));
        }
        Ok(())
    }

    /// The streams in a page of the listing.
    pub(crate) fn streams_of(&self, page: &Value) -> Result<Vec<StreamAddress>, Failure> {
        let entries = page[member!(StreamListing.streams)].as_array();
        let entries = entries.ok_or_else(|| self.bad_listing("the response is not a listing"))?;
        let names = entries.iter().map(|entry| entry[self.columns()[0].member].as_str());
        names.map(|name| self.namespace.stream(name.unwrap_or_default())).collect()
    }

    fn bad_listing(&self, why: &str) -> Failure {
        Failure::new(Exit::Failed, format!("cannot list the streams of {}", self.namespace))
            .causes([why])
    }
}

/// The stream with the percent-encoded `path`, as in a response. A stream has only one such
/// address, whichever surface the path has.
pub(crate) fn address_of(path: &str) -> Result<StreamAddress, Failure> {
    let name = parse_stream(path).map_err(|invalid| {
        Failure::new(Exit::Failed, "not the name of a stream").causes([printable(&invalid.detail)])
    })?;
    let namespace = match name.bucket_str() {
        "" => Namespace::Base,
        bucket => Namespace::Bucket(bucket.to_owned()),
    };
    namespace.stream(name.local())
}

/// The error for `--prefix` with the name of one stream.
pub(crate) fn prefix_needs_bucket() -> Failure {
    Failure::new(Exit::Usage, "--prefix needs a bucket or /v1/stream, not a stream")
}

/// The columns of a bucket's streams.
pub(crate) const STREAMS: &[Column] = &stream_columns(member!(StreamEntry.stream_id));
const BASE_STREAMS: &[Column] = &stream_columns(member!(StreamEntry.path));

const fn stream_columns(name: &'static str) -> [Column; 13] {
    [
        Column::new(name, Kind::Text),
        Column::new(member!(StreamEntry.status), Kind::Status),
        Column::new(member!(StreamEntry.content_type), Kind::Text).optional(3),
        Column::new(member!(StreamEntry.tail_offset), Kind::Number),
        Column::new(member!(StreamEntry.snapshot_offset), Kind::Number).optional(5),
        Column::new(member!(StreamEntry.retained_offset), Kind::Number).optional(6),
        Column::new(member!(StreamEntry.created_at_ms), Kind::Time).optional(7),
        Column::new(member!(StreamEntry.last_write_at_ms), Kind::Time).optional(2),
        Column::new(member!(StreamEntry.next_record), Kind::Number).optional(4),
        Column::new(member!(StreamEntry.retention_rule), Kind::Text).optional(1),
        Column::new(member!(StreamEntry.retention_waits_for), Kind::Text).optional(1),
        Column::new(member!(StreamEntry.incarnation), Kind::JsonOnly),
        Column::new(member!(StreamEntry.fork_offset), Kind::JsonOnly),
    ]
}
