//! `headwater serve`: the server.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::thread;

use headwater_server::RunError;
use headwater_server::config::Config;

use crate::commands::go_live;
use crate::config::{Layers, Lowered, check_variables, lowered};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Screen, print};
use crate::settings::{ServeArgs, computed, logging};

/// Run the server.
///
/// Prints `listening on http://ADDRESS:PORT` (`https://` with TLS) on stdout when it accepts
/// requests. SIGTERM and SIGINT shut it down once the requests in flight have finished. SIGHUP
/// reloads the certificate. Every acknowledged write is on disk (fdatasync) before its response.
///
/// With --durable-in, every acknowledged write is in the object store instead. Of several servers
/// with the same URL, one owns the store. The others stand by: they forward requests to the owner,
/// and one of them takes over when the owner stops.
///
/// Flags override environment variables, which override the configuration file. `headwater config
/// show --origin` prints the source of each setting.
#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) settings: ServeArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater serve --listen 127.0.0.1:4437 --data-dir /var/lib/headwater
  headwater serve --listen 0.0.0.0:80 --auth --public-url https://streams.example.com
  headwater serve --config /etc/headwater/config.toml
  headwater serve --listen 0.0.0.0:443 --auth --tls-cert chain.pem --tls-key key.pem
  headwater serve --data-dir /data --replicate s3://my-store/replica
  headwater serve --data-dir /cache --durable-in s3://my-store/streams
  HEADWATER_MAX_APPEND_SIZE=64MiB headwater serve --data-dir /data";

pub(crate) fn run(args: Args, layers: &Layers, screen: Screen) -> Outcome {
    crate::platform::return_large_buffers();
    check_variables(layers)?;
    logging::start(&args.settings.log, screen);
    if let Some(warning) = args.settings.root_key_warning() {
        tracing::warn!("{warning}");
    }
    serve(&args.settings.into_config(), layers, |_| {})
}

/// Runs the server until it is stopped. `layers` has the origins of the settings.
/// `welcome` runs when the server accepts requests.
pub(crate) fn serve(
    config: &Config,
    layers: &Layers,
    welcome: impl FnOnce(SocketAddr) + Send + 'static,
) -> Outcome {
    let config = &announce(config, layers);
    warn_of_trial_build();
    crate::platform::return_free_pages(config.reader_memory_limit());
    let scheme = config.scheme();
    headwater_server::run(config.clone(), move |bound| {
        // Writing to stdout can block if nobody reads the pipe. A separate thread keeps the server
        // running.
        let thread = thread::Builder::new().name("stdout".to_owned());
        let spawned = thread.spawn(move || {
            if let Err(failure) = print(format!("listening on {scheme}://{bound}\n").as_bytes()) {
                // The server works without this line.
                tracing::warn!(why = failure.reason(), "cannot write to stdout");
            }
            welcome(bound);
        });
        if let Err(error) = spawned {
            tracing::warn!(%error, "cannot start the thread that prints the address");
        }
    })
    .map_err(|error| stopped(&error, config))
}

/// Completes the settings of a server that is about to start, and logs what they mean.
pub(crate) fn announce(config: &Config, layers: &Layers) -> Config {
    let config = layers.complete(Config { commit: env!("BUILD_COMMIT"), ..config.clone() });
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        commit = config.commit,
        data_dir = %config.data_dir.display(),
        durable_in = config.store.durable_in.as_ref().map(display),
        replicate = config.store.replicate.as_ref().map(display),
        settings = layers.file.as_ref().map(|file| display(file.display())),
        upgraded_from_manifest = headwater_server::upgraded_from(&config.data_dir),
        "starting"
    );
    log_unmet_settings(&config, |key| layers.is_given(key));
    config
}

/// The profile `trial` is for newcomers. Builds with debug assertions are for contributors.
fn warn_of_trial_build() {
    if env!("BUILD_OPT_LEVEL") == "0" && !cfg!(debug_assertions) {
        tracing::warn!(
            "this build is not optimised: for production and benchmarks, use \
             `cargo build --release`"
        );
    }
}

/// Logs the settings that the server cannot keep to.
pub(super) fn log_unmet_settings(config: &Config, is_given: impl Fn(&str) -> bool) {
    for Lowered { key, in_force, reason } in lowered(config) {
        if is_given(key) {
            tracing::warn!("--{key} is lowered to {in_force}, {reason}");
        }
    }
    log_late_erasure(config, is_given("purge-within"));
    warn_of_many_commits(config);
}

/// Each commit is an object in one folder, and stays for `--store-delete-after`.
fn warn_of_many_commits(config: &Config) {
    const MILLIONS_TOO_MANY: u128 = 2;
    let window_ms = computed::commit_interval(&config.store).as_millis();
    let millions = config.store.delete_after.as_millis() / window_ms / 1_000_000;
    if config.store.url().is_some() && millions >= MILLIONS_TOO_MANY {
        tracing::warn!(
            "under constant writes, the object store keeps {millions} million objects for commits; \
             if it has a file for each, as MinIO does, raise --store-window or lower \
             --store-delete-after"
        );
    }
}

/// It is a warning only if the operator has asked for a deadline, which the server then misses.
fn log_late_erasure(config: &Config, has_deadline: bool) {
    const LATE: &str = "the object store keeps deleted data for longer than --purge-within, \
                        because --store-delete-after is more than half of it";
    if config.store.url().is_none() || config.store.delete_after <= config.purge_within / 2 {
        return;
    }
    if has_deadline {
        tracing::warn!("{LATE}");
    } else {
        tracing::info!("{LATE}");
    }
}

/// The error of a server, with a hint.
pub(crate) fn stopped(error: &RunError, config: &Config) -> Failure {
    let exit = Exit::Server(error.exit_code());
    let what = match error {
        RunError::Open(error) => format!("{error} {}", config.data_dir.display()),
        other => other.to_string(),
    };
    let failure = match error.source() {
        Some(cause) => Failure::because(exit, what, cause),
        None => Failure::new(exit, what),
    };
    hint(error, config).into_iter().fold(failure, Failure::hint)
}

fn hint(error: &RunError, config: &Config) -> Option<String> {
    if error.exit_code() == 7 {
        let (unchanged, place) = match (error, &config.store.durable_in) {
            (RunError::Store(url, _), _) | (_, Some(url)) => ("no data", url.to_string()),
            _ => ("nothing", config.data_dir.display().to_string()),
        };
        return Some(format!(
            "{unchanged} was changed; `headwater verify {place}` lists the damage and the affected \
             streams; docs/runbook.md explains what to do"
        ));
    }
    if error.is_store_unavailable() {
        let hint = "check that the store runs, and its endpoint and credentials in the variables \
                    AWS_*, GOOGLE_* or AZURE_*";
        return Some(hint.to_owned());
    }
    match error {
        RunError::Open(_) | RunError::Store(..) => return denied_hint(error, &config.data_dir),
        RunError::NotLive(_) => return Some(go_live::next_steps(&config.data_dir)),
        RunError::Certificate(bad) if bad.why.contains("Permission denied") => {
            return Some(own_user());
        }
        _ => {}
    }
    let RunError::Listen(asked, cause) = error else { return None };
    match cause.kind() {
        io::ErrorKind::AddrInUse => Some(format!(
            "another process listens on {asked}; --listen sets another address, port 0 picks a \
             free port"
        )),
        io::ErrorKind::PermissionDenied if asked.port() < 1024 => {
            Some("ports below 1024 need administrator's rights; --listen sets another".to_owned())
        }
        _ => None,
    }
}

/// If the system has denied access to `folder`, names its owner and the user of this process.
pub(super) fn denied_hint(error: &(dyn Error + 'static), folder: &Path) -> Option<String> {
    if !is_denied(error) {
        return None;
    }
    let folder = std::path::absolute(folder).ok()?;
    let (existing, metadata) =
        folder.ancestors().find_map(|path| Some((path, path.metadata().ok()?)))?;
    Some(format!(
        "{}, and {} belongs to user id {}; give the server {} and all in it, with chown, or with \
         fsGroup in Kubernetes",
        own_user(),
        existing.display(),
        metadata.uid(),
        folder.display()
    ))
}

fn own_user() -> String {
    format!("the server runs as user id {}", headwater_os::platform::user_id())
}

fn is_denied(error: &(dyn Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| (*error).source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::PermissionDenied)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_administrator_hint_is_only_for_a_denied_privileged_port() {
        let denied = || io::Error::from(io::ErrorKind::PermissionDenied);
        let names_admin =
            |error| hint(&error, &Config::default()).is_some_and(|it| it.contains("admin"));
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        assert!(names_admin(RunError::Listen(address(80), denied())));
        assert!(!names_admin(RunError::Listen(address(8080), denied())));
        // A folder or a thread that is denied has no port, though any may have been asked for.
        assert!(!names_admin(RunError::System(denied())));
    }
}
