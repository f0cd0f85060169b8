//! The tasks of a process while it serves: its ends of uplinks, and an operator who appends,
//! and deletes and creates streams and keys.

use std::future::ready;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use headwater_core::access::{Key, KeyHash, KeyId, Scopes};
use headwater_core::command::{BodySize, Command, Receipt};
use headwater_core::ids::{Boundary, BucketId, NodeTime, Offset, StreamId, StreamName};
use headwater_core::multi_append::StreamAppend;
use headwater_core::refusal::Refusal;
use headwater_core::stream::append::Append;
use headwater_core::stream::create::Create;
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::{Engine, EngineError, LoggedBytes, Peeked};
use headwater_uplink::wire::{
    AccessVersion, Location, Piece, RateKey, Shortage, ToOwner, ToStandby, Tokens,
};
use headwater_uplink::{Fault, Host, Session};

use super::link::Link;
use super::observations::KeyState;
use super::{World, append, names};
use crate::cluster::Shortcut;
use crate::cluster::process::Process;
use crate::cluster::task::{self, MS};

/// How often a session is polled in one step. Those of its futures that wait for the lease yield.
const POLLS: usize = 6;

/// An owner without limits.
struct Plain(Arc<Engine>);

impl Host for Plain {
    type Permit = ();

    fn engine(&self) -> &Arc<Engine> {
        &self.0
    }

    fn reserve_memory(&self, _: &str, _: usize) -> Result<(), Fault> {
        Ok(())
    }

    fn reserve_logged(&self, (): &mut (), _: &str, _: LoggedBytes) -> Result<(), Refusal> {
        Ok(())
    }

    fn reserve_watches(&self, _: &str, _: usize) -> Result<(), Fault> {
        Ok(())
    }

    fn admit_reader(&self, _: StreamId) -> Result<(), Fault> {
        Ok(())
    }

    fn take_tokens(&self, _: RateKey, _: Tokens) -> Option<Shortage> {
        None
    }

    fn take_bucket_tokens(&self, _: &BucketId, _: Tokens) -> Option<Shortage> {
        None
    }

    async fn locate(
        &self,
        stream: &StreamMetadata,
        location: Location,
    ) -> Result<Option<Boundary>, Fault> {
        Ok(location.find(&self.0, stream).map_err(EngineError::from)?)
    }

    async fn read(
        &self,
        stream: &StreamMetadata,
        from: Offset,
        to: Offset,
    ) -> Result<Piece, Fault> {
        let (mut reader, mut piece) = (self.0.log.range(stream, from, to), None);
        while let Some(chunk) = reader.next().map_err(EngineError::from)? {
            Piece::add_chunk(&mut piece, chunk);
        }
        piece.ok_or(Fault::Discarded)
    }

    async fn read_snapshot(
        &self,
        stream: &StreamMetadata,
        start: u64,
        bytes_max: usize,
    ) -> Result<Bytes, Fault> {
        let snapshot = stream.snapshot.as_ref().ok_or(Fault::Discarded)?;
        let reader = self.0.store().blobs().open(snapshot.blob).map_err(EngineError::from)?;
        Ok(reader.read(start, bytes_max).map_err(EngineError::from)?)
    }

    fn hold_early(&self, _: &Append) -> impl Future<Output = Result<(), Fault>> + Send {
        ready(Ok(()))
    }

    fn hold_early_multi(
        &self,
        _: &[StreamAppend],
    ) -> impl Future<Output = Result<(), Fault>> + Send {
        ready(Ok(()))
    }

    fn timed<T>(&self, wait: impl Future<Output = T> + Send) -> impl Future<Output = T> + Send {
        wait
    }

    fn count_append(&self, _: &StreamName, _: &Result<Receipt, Refusal>, _: BodySize) {}

    fn count_request(&self, _: &StreamName, _: usize) {}
}

/// Runs the owner's end of `link`, for a standby with the keys of version `known`.
pub(super) fn serve(process: &Process, link: &Link, known: Option<AccessVersion>) {
    let (host, env) = (Arc::new(Plain(Arc::clone(&process.term().engine))), process.env());
    let (mut session, welcome) = Session::new(host, process.owner().epoch(), known);
    let send = |message: &ToStandby| link.send(&link.to_standby, &process.host, message);
    send(&ToStandby::Access(welcome));
    let (mut cx, mut last_ping) = (Context::from_waker(Waker::noop()), None);
    while !link.has_ended(&link.to_owner) {
        if process.must_stop.get() {
            session.close(None);
        }
        while let Some(message) = link.to_owner.receive(env.now()) {
            if let ToOwner::Ping(time) = message {
                last_ping = Some(time);
            }
            session.receive(message, 0);
        }
        let mut polls = 0;
        while polls < POLLS && link.to_standby.has_room() {
            match process.reading(|| session.poll_message(&mut cx)) {
                Poll::Ready(Some(ToStandby::Pong(_))) if env.takes(Shortcut::PingWithoutLease) => {
                    send(&ToStandby::Pong(last_ping));
                }
                Poll::Ready(Some(message)) => send(&message),
                Poll::Ready(None) => return link.close(),
                Poll::Pending => polls += 1,
            }
        }
        if env.takes(Shortcut::UpdateBeforeDurability) {
            let streams = names().into_iter().filter_map(|it| process.engine().stream_now(&it));
            for stream in streams.map(|it| it.metadata) {
                if stream.lsn > process.engine().durable_lsn() && link.to_standby.has_room() {
                    send(&ToStandby::Update(stream.id, Ok(Box::new(stream)), None));
                }
            }
        }
        env.sleep_up_to(40 * MS);
    }
}

/// The operator, once the process serves.
pub(super) fn operate(process: &Rc<Process>, world: &Rc<World>) {
    while !process.is_serving.get() {
        task::sleep(100 * MS);
    }
    let (env, seen) = (process.env(), &world.observations);
    while !process.must_stop.get() {
        for name in names().into_iter().filter(|name| !process.engine().exists(name)) {
            if let Some(Receipt::Created(created)) = submit(process, &create(&name)) {
                if !seen.borrow().deletes.is_empty() {
                    process.host.event("uplink: stream created again");
                }
                seen.borrow_mut().show(&name, (created.id, created.tail), env.now());
            }
        }
        let valid = |(id, state): (&KeyId, &KeyState)| (*state == KeyState::Valid).then_some(*id);
        let valid: Vec<_> = seen.borrow().keys.iter().filter_map(valid).collect();
        let name = env.pick(&names());
        if valid.len() < 2 {
            let id = KeyId(env.rng.lock().number());
            let (hash, label, scopes) = (KeyHash([0; 32]), String::new(), Scopes::all());
            let (deleted_buckets, created_at) = (Vec::new(), NodeTime(0));
            let key =
                Key { id, hash, label, scopes, deleted_buckets, created_at, expires_at: None };
            if submit(process, &Command::CreateKey { key: Box::new(key), keys_max: usize::MAX })
                .is_some()
            {
                seen.borrow_mut().keys.insert(id, KeyState::Valid);
            }
        } else if env.one_in(3) {
            let id = env.pick(&valid);
            seen.borrow_mut().keys.insert(id, KeyState::Revoking);
            if submit(process, &Command::RevokeKey(id)).is_some() {
                seen.borrow_mut().revoked(id);
            }
        } else if let Some(Peeked { id, .. }) =
            process.engine().peek(&name).filter(|_| env.one_in(6))
        {
            seen.borrow_mut().deletes.entry(id).or_insert(false);
            if submit(process, &Command::Delete(name)).is_some() {
                seen.borrow_mut().deletes.insert(id, true);
            }
        }
        let (name, number) = (env.pick(&names()), seen.borrow_mut().new_message());
        let command = Command::Append(append(name.clone(), number, false));
        if let Some(Receipt::Appended(it)) = submit(process, &command) {
            seen.borrow_mut().show(&name, (it.tag.stream, it.next_offset), env.now());
        }
        env.sleep_up_to(500 * MS);
    }
}

fn create(name: &StreamName) -> Command {
    Command::Create(Box::new(Create::new(name.clone())))
}

/// The receipt, if the command is acknowledged.
fn submit(process: &Process, command: &Command) -> Option<Receipt> {
    let mut pending = process.engine().submit(command).ok()?;
    loop {
        if let Some(outcome) = pending.poll().ok()? {
            return outcome.clone().receipt().expect("a command without evidence").ok();
        }
        task::sleep(10 * MS);
    }
}
