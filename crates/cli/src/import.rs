//! `headwater import`: copies streams from another server.

mod copy;
mod source;

use self::source::{Source, SourceUrl};
use crate::address::StreamAddress;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome, unless_missing};
use crate::screen::Screen;
use crate::selection::{Name, Namespace, Selection, prefix_needs_bucket};
use crate::server_args::{Authorities, ServerArgs};
use crate::stream_reader::{Location, StreamReader};
use crate::transfer::Results;
use crate::{bucket, retry};

/// Copy streams from any server of the Durable Streams protocol.
///
/// Copies content, content type and lifetime, and closes the copy if the source is closed. From
/// Headwater, also copies snapshots, attributes and retention rules. Offsets start at 0 again.
///
/// Each copy is read back and compared. A repeated run compares an existing copy with its source,
/// and appends the rest. A stream with other content is not changed.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// URL of a stream. For Headwater, also the URL of a bucket or of /v1/stream.
    #[arg(value_name = "SOURCE", required = true)]
    sources: Vec<SourceUrl>,

    /// Name of the copy, or the bucket for all copies [default: the same name; for other servers
    /// than Headwater, the path under /v1/stream/].
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<Name>,

    /// Copy only the streams of a bucket whose names have this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// Value of the Authorization header for the source, which never gets that of --auth.
    #[arg(long, env = "STREAM_SOURCE_AUTH", value_name = "VALUE", hide_env_values = true)]
    source_auth: Option<String>,

    /// Like --ca, for the source.
    #[arg(long, value_name = "FILE")]
    source_ca: Option<Authorities>,

    /// Print one JSON object per stream.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Columns: stream, bytes, appended_bytes, offsets_less, closed

Examples:
  headwater import https://old.example.com/v1/stream/chat/7 --as demo/chat-7
  headwater import https://streams.example.com/demo --source-auth \"Bearer $KEY\"
  xargs headwater import < urls.txt";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    if args.sources.len() > 1 && matches!(args.new_name, Some(Name::Stream(_))) {
        return Err(one_name_for_many());
    }
    let results = Results::new(copy::COLUMNS, screen, args.json);
    let mut import = Import { args, client: Client::new(&args.server)?, results };
    args.sources.iter().try_for_each(|url| import.url(url))?;
    import.results.finish()
}

fn one_name_for_many() -> Failure {
    Failure::new(Exit::Usage, "for several streams, --as needs a bucket or /v1/stream")
}

struct Import<'a> {
    args: &'a Args,
    client: Client,
    results: Results,
}

impl Import<'_> {
    fn url(&mut self, url: &SourceUrl) -> Outcome {
        let Args { server, source_auth, source_ca, prefix, .. } = self.args;
        let source = url.connect(|base| {
            let server = server.other(base, source_auth.clone(), source_ca.clone());
            Client::new(&server).map(Client::into_source)
        })?;
        match &source.name {
            Name::Namespace(namespace) => self.namespace(&source, namespace),
            Name::Stream(_) if prefix.is_some() => Err(prefix_needs_bucket()),
            Name::Stream(stream) => self.stream(&source, stream),
        }
    }

    fn namespace(&mut self, source: &Source, namespace: &Namespace) -> Outcome {
        let target = match &self.args.new_name {
            Some(Name::Stream(_)) => return Err(one_name_for_many()),
            Some(Name::Namespace(target)) => target,
            None => namespace,
        };
        let prefix = self.args.prefix.as_deref();
        if let (Namespace::Bucket(from), Namespace::Bucket(to), None) = (namespace, target, prefix)
            && !self.args.server.url.is_of_base()
        {
            retry::while_rate_limited(|| self.bucket(source, from, to))?;
        }
        Selection::new(namespace, prefix, &source.base).each_page(&source.client, |streams| {
            streams.iter().try_for_each(|stream| self.stream(source, stream))
        })
    }

    /// Creates the bucket `to` with the default retention rule of `from`, unless it exists.
    fn bucket(&self, source: &Source, from: &str, to: &str) -> Outcome {
        if unless_missing(bucket::get(&self.client, to))?.is_none() {
            let original = bucket::get(&source.client, from)?;
            bucket::create(&self.client, to, original["retention_rule"].as_str())?;
        }
        Ok(())
    }

    fn stream(&mut self, source: &Source, stream: &StreamAddress) -> Outcome {
        let target = match &self.args.new_name {
            Some(Name::Stream(target)) => target.clone(),
            Some(Name::Namespace(namespace)) => namespace.stream(&stream.relative_name())?,
            None => stream.clone(),
        };
        let location = source.path.as_deref().map_or(Location::Headwater(stream), Location::Other);
        let row = StreamReader::open(&source.client, location)
            .and_then(|reader| copy::run(&reader, &self.client, &target));
        self.results.add(stream, row)
    }
}
