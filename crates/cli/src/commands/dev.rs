//! `headwater dev`: a server with default settings, and example commands to try.

mod serve_flags;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use headwater_server::beside;
use headwater_server::config::{Config, Dev, check_new_data_dir};
use headwater_server::hosts::{Host, Hosts};
use headwater_server::self_signed::{self, SelfSigned};

use self::serve_flags::ServeFlags;
use crate::commands::serve::{denied_hint, serve};
use crate::config::Layers;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Paint, Screen, say};
use crate::settings::LocationArgs;
use crate::settings::browsers::CorsArgs;
use crate::settings::logging::{self, LogArgs};

/// Run a server on this machine for development.
///
/// Like `serve` with default settings and a bucket named `demo`. Writes are as durable as with
/// `serve`. No configuration file is read.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    place: LocationArgs,
    #[command(flatten)]
    serve_flags: ServeFlags,
    /// Serve HTTPS with a self-signed certificate, which is kept next to the data directory.
    #[arg(long, env = "HEADWATER_DEV_TLS")]
    tls: bool,
    /// URL for access from elsewhere, for example through a tunnel. Allowed hosts are this machine
    /// and the host of this URL. Web pages on other hosts need a --cors rule.
    #[arg(long, env = "HEADWATER_PUBLIC_URL", value_name = "URL")]
    public_url: Option<String>,
    /// Also serve the files of this folder under /-/app/, on the same origin as the streams.
    #[arg(long = "static", value_name = "DIR", value_parser = folder)]
    static_dir: Option<PathBuf>,
    /// Allow listening beyond loopback, as in a container. Anyone who can reach the port has full
    /// access.
    #[arg(long)]
    insecure: bool,
    #[command(flatten)]
    cors: CorsArgs,
    #[command(flatten)]
    log: LogArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater dev
  headwater dev --tls
  headwater dev --static public
  headwater dev --cors '*=https://editor.example'
  headwater dev --listen 127.0.0.1:8080 --data-dir /tmp/headwater";

/// The bucket that is created at startup.
const BUCKET: &str = "demo";

pub(crate) fn run(args: Args, screen: Screen) -> Outcome {
    crate::platform::return_large_buffers();
    logging::start(&args.log, screen);
    serve_flags::warn_of_variables();
    if !args.insecure && !args.place.listen.ip().is_loopback() {
        return Err(exposed(args.place.listen));
    }
    // The certificate would be created beside it.
    check_new_data_dir(&args.place.data_dir).map_err(|why| Failure::new(Exit::Usage, why))?;
    let own = args.tls.then(|| certificate(&args.place)).transpose()?;
    let public_host = args.public_url.as_deref().and_then(Host::of_url);
    let has_page = args.static_dir.is_some();
    let of_serve = args.serve_flags.into_config()?;
    let config = Config {
        listen: args.place.listen,
        data_dir: args.place.data_dir,
        public_url: args.public_url,
        insecure: args.insecure,
        tls: own.as_ref().map(|own| own.tls.clone()),
        bucket: Some(BUCKET.to_owned()),
        // Also beyond loopback, where `serve` allows all hosts.
        allowed_hosts: Some(Hosts::of_this_machine(public_host)),
        cors: args.cors.rules(),
        dev: Some(Dev { static_dir: args.static_dir }),
        ..of_serve
    };
    let data_dir: PathBuf = config.data_dir.clone();
    serve(&config, &Layers::default(), move |bound| {
        welcome(&data_dir, bound, own.as_ref(), has_page, screen);
    })
}

fn exposed(listen: SocketAddr) -> Failure {
    let what = format!("{listen} is reachable from other machines, and `dev` has no credentials");
    Failure::new(Exit::Usage, what).hint(format!(
        "allow this with --insecure; in a container, publish the port only to its host, with \
         `-p 127.0.0.1:{port}:{port}`",
        port = listen.port()
    ))
}

fn folder(text: &str) -> Result<PathBuf, &'static str> {
    Some(PathBuf::from(text)).filter(|path| path.is_dir()).ok_or("there is no such folder")
}

/// Loads or creates the certificate in the folder next to the data directory.
fn certificate(place: &LocationArgs) -> Result<SelfSigned, Failure> {
    let folder = beside(&place.data_dir, "tls");
    self_signed::obtain(&folder, place.listen.ip()).map_err(|error| {
        let what = format!("cannot create a certificate in {}", folder.display());
        let failure = Failure::because(Exit::Failed, what, &error);
        denied_hint(&error, &folder).into_iter().fold(failure, Failure::hint)
    })
}

fn welcome(
    data_dir: &Path,
    bound: SocketAddr,
    own: Option<&SelfSigned>,
    has_page: bool,
    screen: Screen,
) {
    let scheme = if own.is_some() { "https" } else { "http" };
    let url = if bound.ip().is_unspecified() {
        format!("{scheme}://127.0.0.1:{}", bound.port())
    } else {
        format!("{scheme}://{bound}")
    };
    let (shown, trust) = own.map_or_else(Default::default, |SelfSigned { tls, fingerprint }| {
        let file = tls.certificate.display();
        (
            format!("  certificate {file}\n  sha-256     {fingerprint}\n"),
            format!(" --cacert {file}"),
        )
    });
    let text = "-H 'Content-Type: text/plain; charset=utf-8'";
    let step = if has_page {
        format!("open {url}/-/app/")
    } else {
        format!(
            "in a second terminal, create a stream, append to it, and follow it:

  curl -X PUT  {url}/{BUCKET}/hello {text}{trust}
  curl -X POST {url}/{BUCKET}/hello {text} -d 'hello'{trust}
  curl -N     '{url}/{BUCKET}/hello?offset=-1&live=sse'{trust}"
        )
    };
    say(format_args!(
        "
headwater {version}

  data        {data_dir}
  durability  every acknowledged write is on disk (fdatasync) before its response
  url         {url}
  console     {url}/-/console
{shown}",
        version = env!("CARGO_PKG_VERSION"),
        data_dir = data_dir.display(),
    ));
    screen.say_labelled(Paint::Hint, "next:", &format!("{step}\n"));
}
