//! `headwater key`: API keys. `headwater link`: signed links that grant read access to a stream.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use headwater_client::escape;
use headwater_contract::{self as contract, NewKey, member};
use headwater_offline_commands::{self as offline, CreatedKey, Key};
use headwater_server::auth::{Scope, Scopes};
use headwater_server::config::check_new_data_dir;
use http::Method;
use serde_json::json;

use crate::address::StreamAddress;
use crate::client::Client;
use crate::client::server_args::{RecordArgs, ServerArgs, TableArgs};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::screen::{Screen, print, printable, say};
use crate::output::table::{Column, Kind, Table};
use crate::units::DurationArg;
use crate::{confirm, input};

/// Create, list and revoke API keys.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum Verb {
    /// Create a key and print it. It cannot be shown again.
    #[command(after_help = CREATE_EXAMPLES)]
    Create(Create),
    /// List the keys.
    #[command(after_help = "Example:\n  headwater key ls --json")]
    Ls(TableArgs),
    /// Revoke a key. This also invalidates its signed links and disconnects its live readers.
    #[command(after_help = "Example:\n  headwater key revoke 5f3c0a9be1d24c77 --yes")]
    Revoke(Revoke),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Create {
    /// Scope: PATTERN:ACTION[,ACTION...]. Can be repeated.
    #[arg(long, value_name = "SCOPE", required = true, value_parser = scope)]
    scope: Vec<Scope>,

    /// Description of the key.
    #[arg(long, value_name = "TEXT", default_value = "")]
    label: String,

    /// Lifetime of the key [default: unlimited].
    #[arg(long, value_name = "DURATION")]
    expires: Option<DurationArg>,

    /// Create the key directly in this data directory, which no server may be using. Use this for
    /// the first key.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,

    /// Read the token of another cluster's key from stdin, and make it valid in this cluster too.
    #[arg(long, conflicts_with = "data_dir")]
    token_stdin: bool,

    #[command(flatten)]
    common: RecordArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Revoke {
    /// The key's id, as `headwater key ls` shows it.
    #[arg(value_name = "KEY_ID")]
    id: String,

    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    server: ServerArgs,
}

const EXAMPLES: &str = "\
Examples:
  headwater key create --scope 'demo:read,append' --label app
  headwater key ls
  headwater key revoke 5f3c0a9be1d24c77";

const CREATE_EXAMPLES: &str = "\
Actions are read, append, create, delete, publish, snapshot (which includes publish), subscribe
and admin (which includes the others).

Examples:
  headwater key create --data-dir /var/lib/headwater --scope '*:admin' --label operator
  headwater key create --scope 'demo/doc-*:read,append' --expires 30d
  headwater key create --scope '/orders/*:append' --json | jq -r .token";

pub(crate) fn run(verb: Verb, screen: Screen) -> Outcome {
    match verb {
        Verb::Create(args) => create(args, screen),
        Verb::Ls(args) => Client::new(&args.server)?
            .call(Method::GET, "/-/keys", "list the keys")
            .print_pages(member!(KeyListing.keys), Table::new(COLUMNS, screen, args.json)),
        Verb::Revoke(args) => {
            confirm::ask(&format!("revoke key {}?", args.id), args.yes)?;
            let path = format!("/-/keys/{}", escape(&args.id));
            let what = format!("revoke key {}", args.id);
            let client = Client::new(&args.server)?;
            let response = client.call(Method::DELETE, &path, what).send()?;
            say(format_args!("revoked key {}", args.id));
            for link in response.headers().get_all("link") {
                let store = link.to_str().ok().and_then(|it| it.strip_prefix('<')?.split_once('>'));
                if let Some((store, _)) = store {
                    say(format_args!(
                        "warning: since a split, the key may have a copy; revoke it in {store} too"
                    ));
                }
            }
            Ok(())
        }
    }
}

fn create(args: Create, screen: Screen) -> Outcome {
    let scopes: Vec<String> = args.scope.iter().map(ToString::to_string).collect();
    let (key_id, token) = if let Some(dir) = &args.data_dir {
        check_new_data_dir(dir).map_err(|why| Failure::new(Exit::Usage, why))?;
        let scopes = Scopes::new(args.scope)
            .map_err(|error| Failure::because(Exit::Usage, "cannot create the key", &error))?;
        let lives = args.expires.map(|span| span.0);
        let CreatedKey { token, earlier } = offline::create_key(dir, &args.label, &scopes, lives)?;
        warn_of_earlier(&earlier);
        (token.id.to_string(), token.reveal().to_owned())
    } else {
        let token = args.token_stdin.then(|| input::whole(None)).transpose()?;
        let key = NewKey {
            label: args.label,
            scopes: scopes.clone(),
            expires_in_seconds: args.expires.map(|span| span.0.as_secs().max(1)),
            token: token.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned()),
        };
        let client = Client::new(&args.common.server)?;
        let call = client.call(Method::POST, "/-/keys", "create a key");
        let created: contract::CreatedKey =
            call.send_bytes(json!(key).to_string().as_bytes())?.parse()?;
        warn_of_other_clusters(&created.other_clusters, args.token_stdin);
        (created.key.key_id, created.token)
    };
    let fields =
        [("key_id", key_id.into()), ("scopes", scopes.join(" ").into()), ("token", token.into())];
    screen.record(&fields, args.common.json)
}

fn warn_of_other_clusters(stores: &[String], is_copy: bool) {
    for store in stores.iter().map(|store| printable(store)) {
        if is_copy {
            say(format_args!("note: the cluster of {store} needs the key too, unless it has it"));
        } else {
            say(format_args!(
                "warning: the key is not valid in the cluster of {store}, which has buckets of its \
                 scopes since a split: repeat the command there with --token-stdin"
            ));
        }
    }
}

/// A server without `--auth` creates keys for anybody, and they stay valid with it.
fn warn_of_earlier(keys: &[Key]) {
    if keys.is_empty() {
        return;
    }
    say("warning: this data directory already has keys:");
    for Key { id, label, scopes, .. } in keys.iter().take(EARLIER_KEYS_SHOWN) {
        say(format_args!("  {id} {}", printable(&format!("{scopes} {label}"))));
    }
    if keys.len() > EARLIER_KEYS_SHOWN {
        let more = keys.len() - EARLIER_KEYS_SHOWN;
        say(format_args!("  and {more} more, which `headwater key ls` lists"));
    }
    say("hint: revoke any that you do not know, with `headwater key revoke`");
}

const EARLIER_KEYS_SHOWN: usize = 100;

const COLUMNS: &[Column] = &[
    Column::new(member!(Key.key_id), Kind::Text),
    Column::new(member!(Key.label), Kind::Text),
    Column::new(member!(Key.scopes), Kind::Texts),
    Column::new(member!(Key.created_at_ms), Kind::Time),
    Column::new(member!(Key.expires_at_ms), Kind::Time),
];

fn scope(text: &str) -> Result<Scope, String> {
    Scope::parse(text).map_err(|error| error.to_string())
}

/// Print a signed link that grants read access to a stream and its snapshot.
///
/// The link is signed locally with the API key in --auth. It has at most the permissions of that
/// key, and is valid only while the key is. It applies to the path: if the stream is deleted and
/// created again, it reads the new one.
#[derive(Debug, clap::Args)]
#[command(after_help = LINK_EXAMPLES)]
pub(crate) struct LinkArgs {
    /// The stream.
    stream: StreamAddress,

    /// Lifetime of the link.
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    expires: DurationArg,

    #[command(flatten)]
    server: ServerArgs,
}

const LINK_EXAMPLES: &str = "\
Examples:
  STREAM_AUTH=\"Bearer $KEY\" headwater link demo/hello --expires 15m
  curl \"$(headwater link demo/hello)&offset=-1&live=sse\"";

pub(crate) fn link(args: &LinkArgs) -> Outcome {
    let token = args.server.auth.as_deref().and_then(|auth| auth.split_once(' '));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let end = now.saturating_add(args.expires.0).as_secs();
    let path = args.stream.path_at(&args.server.url, None);
    let signed =
        token.and_then(|(_, token)| headwater_server::auth::sign_path(token.trim(), &path, end));
    let Some(signed) = signed else {
        let what = "cannot sign a link without an API key";
        return Err(Failure::new(Exit::Usage, what)
            .hint("set --auth to \"Bearer hw_...\", the key that `headwater key create` printed"));
    };
    let url = args.server.url.join(&format!("{path}?token={signed}"));
    print(format!("{url}\n").as_bytes())
}
