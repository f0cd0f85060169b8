//! `headwater import`: copies streams from another server.

mod copy;
mod messages;
mod other_streams;
mod provenance;
mod source;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use self::other_streams::OtherStreams;
use self::source::{KnownServers, Source, SourceUrl};
use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::selection::{Name, Namespace, Selection, prefix_needs_bucket};
use crate::client::server_args::{Authorities, ServerArgs};
use crate::client::{COPIES_MAX, Client, bucket, retry};
use crate::copy::differences::namespace::NamespaceSettings;
use crate::copy::original::Rules;
use crate::copy::stream_reader::{Location, StreamReader};
use crate::copy::transfer::Results;
use crate::failure::{Exit, Failure, Outcome};
use crate::interrupt;
use crate::output::screen::Screen;
use crate::parallel::{self, Semaphore};

/// Copy streams from any Durable Streams server.
///
/// Copies content, content type, lifetime, snapshot and attributes, and closes the copy if the
/// source is closed. From Headwater, also copies offsets, retention rules and idempotency keys.
/// Notes on stderr say how the copies differ from their sources. For cursors and alarms, run
/// `headwater subscription copy` afterwards.
///
/// Each copy is read back and compared, and has to be as long as its source. Running the command
/// again compares an existing copy with its source, and appends what is missing. An existing stream
/// with different content is not changed.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    /// URL of a stream. For Headwater, also a signed link, or the URL of a bucket or of /v1/stream.
    #[arg(value_name = "SOURCE", required = true)]
    sources: Vec<SourceUrl>,

    /// Name of the copy, or the bucket for all copies [default: the same name; for servers other
    /// than Headwater, the path under /v1/stream/].
    ///
    /// In a bucket, a copy from another server is named after the last segment of its URL.
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<Name>,

    /// Copy only the streams of a bucket whose names have this prefix.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,

    /// Value of the Authorization header for the source. The value of --auth is never sent to the
    /// source.
    #[arg(long, env = "STREAM_SOURCE_AUTH", value_name = "VALUE", hide_env_values = true)]
    source_auth: Option<String>,

    /// Like --ca, for the source.
    #[arg(long, value_name = "FILE")]
    source_ca: Option<Authorities>,

    /// Continue copies from another server even if their source paths have changed.
    #[arg(long)]
    source_moved: bool,

    #[command(flatten)]
    rules: Rules,

    /// Print one JSON object per stream.
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Columns: stream, bytes, appended_bytes, closed, and with --json differences

Differences (export and restore-stream report them too):
  rule_omitted          the rule waits for subscriptions, and is not set
  rule_replaced         an existing copy had another rule
  ages_restart          the rule's ages restart with the copy; ttl_restarts for the TTL
  expiry_omitted        the expiry has passed, so the copy has none
  beginning_discarded   the source had discarded messages that no snapshot covers
  offsets_new           the source is not Headwater
  boundaries_new        text or binary messages are joined or split, so saved offsets can get 400
  snapshot_omitted      the source is not Headwater, and a server has refused the snapshot; also
                        attributes_omitted
  keys_omitted          the copy may lack idempotency keys of a stream of Headwater
  not_compared          the source is not Headwater, and discarded messages were not compared
  own_rule              an existing copy keeps its own; also own_lifetime, own_snapshot, own_close
                        and own_retention
  old_offsets_accepted  the copy lacks Stream-Imported: the source's offsets can skip messages
  counted_as_appended   a restore without *:admin counts for the bucket
  line_breaks_replaced  export replaced line breaks between JSON tokens with spaces

Examples:
  headwater import https://old.example.com/v1/stream/chat/7 --as demo/chat-7
  headwater import https://ursula.example.com/docs/notes --as docs
  headwater import https://streams.example.com/demo --source-auth \"Bearer $KEY\"
  xargs headwater import < urls.txt";

pub(crate) fn run(args: &Args, screen: Screen) -> Outcome {
    if args.sources.len() > 1 && matches!(args.new_name, Some(Name::Stream(_))) {
        return Err(one_name_for_many());
    }
    let results = Results::new(copy::COLUMNS, screen, args.json);
    let client = Client::for_bulk(&args.server)?;
    interrupt::defer("copies can be incomplete; the same command continues them")?;
    let (sources, compared, queued, source_clients, servers) = Default::default();
    let mut import = Import {
        args,
        client: &client,
        results,
        sources,
        compared,
        queued,
        source_clients,
        servers,
    };
    let queued = args.sources.iter().try_for_each(|url| import.url(url));
    let outcome = import.copy_queued().and(queued);
    import.results.finish(outcome)
}

fn one_name_for_many() -> Failure {
    Failure::new(Exit::Usage, "for several streams, --as needs a bucket or /v1/stream")
}

struct Import<'a> {
    args: &'a Args,
    client: &'a Client,
    results: Results,
    /// The path on another server for each name of a copy.
    sources: HashMap<String, String>,
    /// The namespaces of sources that the summary has.
    compared: HashSet<String>,
    /// The streams to copy next, at the same time.
    queued: Vec<Job>,
    /// The clients of their servers, by URL and the token of a link.
    source_clients: HashMap<(String, Option<String>), Client>,
    servers: KnownServers,
}

/// One stream to copy.
struct Job {
    source: Arc<Source>,
    stream: StreamAddress,
    target: StreamAddress,
}

/// The most streams that wait for their copy.
const QUEUED_MAX: usize = 1_000;

/// The most copies at a time that are longer than [`SHORT_BYTES`] or of unknown length. Each has a
/// page and a batch in memory.
const LONG_COPIES_MAX: usize = 16;
const SHORT_BYTES: u64 = 1 << 20;

impl Import<'_> {
    fn url(&mut self, url: &SourceUrl) -> Outcome {
        let Args { server, source_auth, source_ca, prefix, .. } = self.args;
        // Each client keeps its own connections open.
        if self.queued.len() >= QUEUED_MAX || self.source_clients.len() >= COPIES_MAX {
            self.copy_queued()?;
        }
        let auth = url.link_token.as_ref().or(source_auth.as_ref());
        let source = Arc::new(url.connect(&mut self.servers, |base| {
            let key = (base.to_string(), url.link_token.clone());
            if let Some(client) = self.source_clients.get(&key) {
                return Ok(client.clone());
            }
            let server = server.other(base, auth.cloned(), source_ca.clone());
            let client = Client::for_bulk(&server)?.into_source();
            Ok(self.source_clients.entry(key).or_insert(client).clone())
        })?);
        match &source.name {
            Name::Namespace(namespace) => self.namespace(&source, namespace),
            Name::Stream(_) if prefix.is_some() => Err(prefix_needs_bucket()),
            Name::Stream(stream) => self.queue(&source, stream),
        }
    }

    fn namespace(&mut self, source: &Arc<Source>, namespace: &Namespace) -> Outcome {
        let target = match &self.args.new_name {
            Some(Name::Stream(_)) => return Err(one_name_for_many()),
            Some(Name::Namespace(target)) => target,
            None => namespace,
        };
        let prefix = self.args.prefix.as_deref();
        if let (Namespace::Bucket(from), Namespace::Bucket(to), None) = (namespace, target, prefix)
            && !self.args.server.url.is_of_base()
        {
            bucket::create_if_missing(self.client, to, || {
                bucket::default_rule(&source.client, from)
            })?;
            self.compare(source, namespace.clone(), target.clone());
            self.results.summary.compare_limits(&source.client, from, self.client, to);
            self.results.summary.note_keys(&source.client, from);
        }
        let mut others = OtherStreams::new(self.client, &self.args.server.url, target, prefix);
        Selection::new(namespace, prefix, &source.base).each_page(&source.client, |streams| {
            streams.iter().try_for_each(|stream| self.queue(source, stream))?;
            self.copy_queued()?;
            others.note_up_to(streams, &mut self.results.summary);
            Ok(())
        })?;
        others.note_rest(&mut self.results.summary);
        Ok(())
    }

    /// Adds the differences of two namespaces to the summary, once.
    fn compare(&mut self, source: &Source, from: Namespace, to: Namespace) {
        if self.compared.insert(format!("{} {from}", source.base)) {
            let from = source.path.is_none().then(|| NamespaceSettings::read(&source.client, from));
            let to = NamespaceSettings::read(self.client, to);
            if let Some(from) = &from {
                self.results.summary.note_subscriptions(&source.base, from, &to.namespace);
            }
            self.results.summary.compare(from.as_ref(), Some(&to));
        }
    }

    /// Refuses to rename a stream of another server unasked, or to give two of them one name.
    fn check_name(&mut self, source: &Source, target: &StreamAddress) -> Outcome {
        let Some(path) = &source.path else { return Ok(()) };
        let why = if source.needs_new_name && !matches!(self.args.new_name, Some(Name::Stream(_))) {
            "Headwater cannot serve a stream under this name"
        } else if self.sources.entry(target.path()).or_insert_with(|| path.clone()) != path {
            "on Headwater, an earlier source has the same name"
        } else {
            return Ok(());
        };
        Err(Failure::new(Exit::Conflict, format!("cannot import {}", source.base.join(path)))
            .causes([why])
            .hint("import it alone, and name the copy with --as"))
    }

    fn queue(&mut self, source: &Arc<Source>, stream: &StreamAddress) -> Outcome {
        let target = match &self.args.new_name {
            Some(Name::Stream(target)) => target.clone(),
            Some(Name::Namespace(namespace)) => {
                namespace.stream(&source.name_in(namespace, stream))?
            }
            None => stream.clone(),
        };
        let checked = self.check_name(source, &target);
        if checked.is_err() || self.queued.iter().any(|job| job.target == target) {
            self.copy_queued()?;
        }
        if let Err(failure) = checked {
            return self.results.add(stream, Err(failure));
        }
        self.results.summary.has_keys |= source.path.is_none();
        self.queued.push(Job { source: Arc::clone(source), stream: stream.clone(), target });
        Ok(())
    }

    fn copy_queued(&mut self) -> Outcome {
        let (jobs, client, rules) =
            (std::mem::take(&mut self.queued), self.client, self.args.rules);
        let has_source_moved = self.args.source_moved;
        self.source_clients.clear();
        let long_copies = Semaphore::new(LONG_COPIES_MAX);
        let copy = |Job { source, stream, target }: &Job| {
            let location =
                source.path.as_deref().map_or(Location::Headwater(stream), Location::Other);
            let pin = Pin::default();
            retry::while_stale(|| {
                let reader = StreamReader::open_source(&source.client, location, &pin)?;
                let is_long = reader.len().is_none_or(|len| len > SHORT_BYTES);
                let _permit = is_long.then(|| long_copies.acquire());
                copy::run(&reader, client, target, rules, has_source_moved)
            })
        };
        parallel::in_order(&jobs, COPIES_MAX, copy, |Job { source, stream, target }, row| {
            if row.is_ok() {
                self.compare(
                    source,
                    Namespace::of(&source.client, stream),
                    Namespace::of(client, target),
                );
            }
            self.results.add(if row.is_ok() { target } else { stream }, row)
        })
    }
}
