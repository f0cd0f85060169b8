//! The task of a process while it stands by. It replaces a worker of the server: it keeps an uplink
//! open, and runs its clients.

mod clients;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use headwater_core::access::KeyId;
use headwater_core::ids::{Offset, StreamName};
use headwater_core::stream::read::StreamMetadata;
use headwater_uplink::wire::{Piece, ToStandby};
use headwater_uplink::{AccessCopy, Client, KeyChanges, PING_INTERVAL};

use super::link::Link;
use super::{World, handshake, owner};
use crate::cluster::process::Process;
use crate::cluster::task::MS;

/// What the clients of a standby share.
pub(super) struct Standby {
    pub(super) process: Rc<Process>,
    pub(super) world: Rc<World>,
    pub(super) client: RefCell<Option<Arc<Client>>>,
    pub(super) access: AccessCopy,
    pub(super) keys: RefCell<BTreeSet<KeyId>>,
    /// What only injected bugs use.
    pub(super) lookups: RefCell<BTreeMap<StreamName, StreamMetadata>>,
    pub(super) pieces: RefCell<BTreeMap<(StreamName, Offset), Piece>>,
}

/// A connection to the owner with `epoch`.
struct Connection {
    link: Rc<Link>,
    owner: Weak<Process>,
    epoch: u64,
    next_tick: Duration,
}

pub(super) fn run(process: &Rc<Process>, world: &Rc<World>) {
    let (client, access, keys, lookups, pieces) = Default::default();
    let (process, world) = (Rc::clone(process), Rc::clone(world));
    let standby = Standby { process, world, client, access, keys, lookups, pieces };
    let (mut tasks, mut connection) = (clients::of(&standby), None::<Connection>);
    let mut cx = Context::from_waker(Waker::noop());
    while !standby.process.is_serving.get() {
        connection = match connection {
            Some(open) => standby.exchange(open),
            None => standby.connect(),
        };
        for task in &mut tasks {
            assert!(task.as_mut().poll(&mut cx).is_pending(), "clients never end");
        }
        standby.process.env().sleep_up_to(40 * MS);
    }
    if let Some(connection) = connection {
        connection.link.close();
    }
}

impl Standby {
    fn connect(&self) -> Option<Connection> {
        let (id, epoch) = self.process.known_owner.get()?;
        let owner = self.world.processes.borrow().get(&id)?.upgrade()?;
        if !owner.is_serving.get() || owner.must_stop.get() || owner.host.has_ended() {
            return None;
        }
        handshake::open(&self.process.host, id, &self.world.attacker).then_some(())?;
        let (link, known) = (Rc::<Link>::default(), self.access.version());
        let its_end = Rc::clone(&link);
        owner.spawn(move |owner| owner::serve(owner, &its_end, known));
        Some(Connection { link, owner: Rc::downgrade(&owner), epoch, next_tick: Duration::ZERO })
    }

    /// Moves the messages of both directions. `None` when the uplink has ended.
    fn exchange(&self, mut connection: Connection) -> Option<Connection> {
        let (host, link) = (&self.process.host, &connection.link);
        let now = Duration::from_micros(host.elapsed());
        let mut client = self.client.borrow_mut();
        while let Some(message) = link.to_standby.receive(host.env.now()) {
            let update = match (&*client, message) {
                (Some(client), message) => client.receive(message, now),
                (None, ToStandby::Access(welcome)) => {
                    *client = Some(Client::new(welcome.version.salt, now));
                    Some(welcome)
                }
                (None, other) => panic!("{other:?} before the welcome"),
            };
            if let Some(update) = update {
                self.access.apply(update, |keys| self.set_keys(keys));
            }
        }
        if connection.owner.upgrade().is_none_or(|owner| owner.host.has_ended()) {
            link.close();
        }
        let is_replaced = self.process.known_owner.get().is_some_and(|it| it.1 > connection.epoch);
        let mut has_ended = is_replaced || link.has_ended(&link.to_standby);
        if let Some(client) = &*client {
            if now >= connection.next_tick {
                has_ended |= !client.tick(now);
                connection.next_tick = now + PING_INTERVAL;
            }
            while link.to_owner.has_room()
                && let Some(message) = client.next_message()
            {
                link.send(&link.to_owner, host, &message);
            }
        }
        if has_ended {
            link.close();
            client.take().iter().for_each(|client| client.close());
        }
        (!has_ended).then_some(connection)
    }

    fn set_keys(&self, changes: KeyChanges) {
        let mut keys = self.keys.borrow_mut();
        match changes {
            KeyChanges::All(all) => *keys = all.iter().map(|key| key.id).collect(),
            KeyChanges::Some(some) => {
                for (id, key) in some {
                    if key.is_some() {
                        keys.insert(id)
                    } else {
                        keys.remove(&id)
                    };
                }
            }
        }
    }
}
