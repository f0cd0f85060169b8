//! Manages API keys in a data directory that no server uses. It creates the first key, as a server
//! creates keys only for clients that have one, and revokes the keys of a restored backup.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::access::{Key, LABEL_BYTES_MAX, Scopes, is_over};
use headwater_core::audit_log::AuditRecord;
use headwater_core::command::Command;
use headwater_engine::clock::SystemClock;
use headwater_engine::token::Token;
use headwater_engine::{Dependencies, Engine, EngineError, Outcome, Recording, SubmitOptions};
use headwater_os::random;
use headwater_replication::Position;
use headwater_storage::{Disk, Error, OsDisk};

use super::source::{refuse_cache, refuse_url};

/// The result of [`create_key`].
pub struct CreatedKey {
    /// The token of the new key.
    pub token: Token,
    /// The valid keys that the directory had before.
    pub earlier: Vec<Key>,
}

/// Creates an API key in the data directory at `dir`, which is created if it is missing.
///
/// # Errors
///
/// `Locked` while a server uses it; that server can create the key. `Full`, `Io`, and the errors of
/// opening.
pub fn create_key(
    dir: &Path,
    label: &str,
    scopes: &Scopes,
    lives: Option<Duration>,
) -> Result<CreatedKey, Error> {
    refuse_url(dir)?;
    refuse_cache(dir, "use the URL of the running server (--url) instead of --data-dir")?;
    if label.len() > LABEL_BYTES_MAX {
        return Err(super::refused(dir, "the label of a key may have at most 100 bytes"));
    }
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::open(dir)?);
    let engine = open(&disk)?;
    let earlier = list(&engine);
    let now = engine.now();
    let token = loop {
        let token = Token::random();
        let key = token.key(label, scopes, lives, now);
        let recording = Recording::new(AuditRecord::local("create_key"));
        // `--max-keys` is a setting of the server, and must not lock its operator out.
        let submitted = engine.writer.submit_with(
            &Command::CreateKey { key: Box::new(key), keys_max: usize::MAX },
            SubmitOptions::recorded(Some(&recording)),
        );
        let mut pending = submitted.map_err(|fault| cause(dir, fault))?;
        engine.commit()?;
        match pending.poll().map_err(|fault| cause(dir, fault))? {
            Some(Outcome::Accepted(_)) => break token,
            Some(Outcome::Stale) => {}
            Some(Outcome::Refused(refusal)) => {
                return Err(super::refused(dir, &refusal.to_string()));
            }
            // A full disk takes nothing.
            None => return Err(super::refused(dir, "there is no space for a new key")),
        }
    };
    engine.seal()?;
    Ok(CreatedKey { token, earlier })
}

/// The valid API keys.
pub(super) fn list(engine: &Engine) -> Vec<Key> {
    let (mut keys, wall) = (engine.keys_now(), engine.now().wall);
    keys.retain(|key| !is_over(key.expires_at, wall));
    keys
}

/// Revokes all API keys of the data directory at `dir`, and returns them.
pub(super) fn revoke_all(engine: &Arc<Engine>, dir: &Path) -> Result<Vec<Key>, Error> {
    let keys = engine.keys_now();
    for key in &keys {
        let recording = Recording::new(AuditRecord::local("revoke_key"));
        let submitted = engine
            .writer
            .submit_with(&Command::RevokeKey(key.id), SubmitOptions::recorded(Some(&recording)));
        let _soon_durable = submitted.map_err(|fault| cause(dir, fault))?;
    }
    engine.commit()?;
    Ok(keys)
}

pub(super) fn open(disk: &Arc<dyn Disk>) -> Result<Arc<Engine>, Error> {
    let clock = Box::new(SystemClock::new());
    let (log_id, directory_id) = (random::id(), random::id());
    let dependencies = Dependencies { disk: Arc::clone(disk), clock, log_id, directory_id };
    let engine = Engine::open(dependencies, super::engine_options()).map_err(|error| error.0)?;
    Position::end_run(&**disk, engine.durable_lsn())?;
    Ok(engine)
}

fn cause(dir: &Path, fault: EngineError) -> Error {
    fault.cause.unwrap_or_else(|| super::refused(dir, "the log has stopped"))
}
