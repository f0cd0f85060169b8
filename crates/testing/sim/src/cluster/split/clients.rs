//! The clients of a process. They use all buckets, and go on after another node has taken over.

use std::rc::Rc;
use std::sync::Arc;

use headwater_core::access::{Key, KeyHash, KeyId, Scopes};
use headwater_core::command::{Body, Command, Receipt, Target};
use headwater_core::content::ContentType;
use headwater_core::ids::{BlobId, BucketId, NodeTime, StreamName, SubscriptionName};
use headwater_core::lifetime::{Lifetime, Ttl};
use headwater_core::refusal::Refusal;
use headwater_core::retention_rule::RetentionRule;
use headwater_core::state::ProducerStamp;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::create::Create;
use headwater_core::stream::fork::{Anchor, Fork};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::stream::snapshot::Publish;
use headwater_core::subscription::WebhookResult;
use headwater_core::values::{Definition, Secret};
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_engine::{EngineError, Outcome, SnapshotUpload, SubscriptionLimits};

use super::config::Bug;
use super::process::Process;
use super::seen::{BUCKETS, LOGS, PRODUCERS, SCRATCH, SECRETS, bucket_id, name_in, snapshot_at};
use crate::cluster::task::{self, MS};
use crate::evidence;
use crate::pools::Term;

type Request = fn(&Process, &'static str) -> Option<()>;

impl Process {
    /// Creates the buckets with their logs and subscriptions.
    pub(super) fn set_up(&self) -> Option<()> {
        for bucket in BUCKETS {
            let id = bucket_id(bucket);
            self.submit(bucket, &Command::CreateBucket(id.clone(), None))?.ok()?;
            for name in LOGS.map(|local| name_in(bucket, local)) {
                self.create(bucket, Create::new(name.clone()))?;
                let id = self.engine().peek(&name)?.id;
                self.shared.seen.borrow_mut().created(name, id);
            }
            if self.shared.has_redactions {
                self.create(bucket, Create::new(name_in(bucket, SECRETS)))?;
                let streams = &mut self.shared.seen.borrow_mut().secret_streams;
                streams.insert(name_in(bucket, SECRETS), bucket);
            }
            let body = br#"{"type":"webhook","webhook":{"url":"https://a.example"},"pattern":"*"}"#;
            let config = SubscriptionBody::parse(&id, body).ok()?.config().ok()?;
            let (created_at, secret, server_url) = (NodeTime(0), Secret([0; 32]), String::new());
            let definition = Arc::new(Definition { config, created_at, secret, server_url });
            let name = SubscriptionName::new(id, "all").ok()?;
            let mut created =
                self.engine().subscriptions.create(&name, definition, Vec::new(), None).ok()?;
            wait(|| Ok(created.poll()?.map(drop)))?;
        }
        Some(())
    }

    pub(super) fn start_clients(self: &Rc<Self>) {
        self.engine().subscriptions.start(SubscriptionLimits::default());
        if self.shared.config.has_pool || self.shared.has(Bug::WakeBeforeDurable) {
            self.start_pool_clients();
        }
        if self.shared.has_redactions {
            self.repeat(80 * MS, |process| {
                let bucket = process.env().pick(&BUCKETS);
                if process.shared.has_clients.get() {
                    process.spawn(move |process| process.use_secrets(bucket).unwrap_or_default());
                }
                Ok(false)
            });
        }
        self.repeat(200 * MS, |process| Ok(process.notify()));
        self.repeat(self.env().setup.write_interval, |process| {
            let (append, read): (Request, Request) = (Self::append, Self::read);
            let rare = [Self::publish, Self::fork, Self::use_scratch, Self::use_key];
            let request = process.env().pick(&[append, append, read, process.env().pick(&rare)]);
            let bucket = process.env().pick(&BUCKETS);
            if process.shared.has_clients.get() {
                process.spawn(move |process| request(process, bucket).unwrap_or_default());
            }
            Ok(false)
        });
        self.repeat(100 * MS, |process| {
            let is_fenced = process.engine().placement().is_some_and(|it| it.fenced().is_some());
            // A fence is short, so it gets further requests.
            if is_fenced && process.shared.has_clients.get() {
                let request = process.env().pick(&[Self::append, Self::read, Self::use_key]);
                let bucket = process.env().pick(&BUCKETS);
                process.spawn(move |process| request(process, bucket).unwrap_or_default());
            }
            Ok(false)
        });
    }

    pub(super) fn append(&self, bucket: &'static str) -> Option<()> {
        let name = name_in(bucket, self.env().pick(&LOGS));
        let producer = self.env().rng.lock().index(PRODUCERS.len());
        let batch = self.shared.seen.borrow_mut().send(name.clone(), producer);
        let stamp = ProducerStamp { id: PRODUCERS[producer].into(), epoch: 0, seq: batch.seq };
        let append = Append { producer: Some(stamp), ..plain_append(name, batch.message()) };
        match self.submit(bucket, &Command::Append(append))? {
            Ok(Receipt::Appended(receipt)) => {
                if receipt.repeated && self.cluster > 0 {
                    self.host.event("client: duplicate in a target");
                }
                self.env().report(self.shared.seen.borrow_mut().acknowledged(&batch, &receipt))
            }
            other => self.fail(format!("lost: {batch:?} gets {other:?}")),
        }
    }

    fn read(&self, bucket: &'static str) -> Option<()> {
        self.look_up(&name_in(bucket, self.env().pick(&LOGS))).map(drop)
    }

    /// Looks up a log, and checks the answer.
    pub(super) fn look_up(&self, name: &StreamName) -> Option<StreamMetadata> {
        let (engine, seen) = (self.engine(), &self.shared.seen);
        let (sent_at, before) = {
            let mut seen = seen.borrow_mut();
            (seen.record.moment(), seen.logs[name])
        };
        let unfenced = engine.stream_now(name).filter(|_| self.shared.has(Bug::ReadPassesFence));
        let answer = self.request(name.bucket_str(), || {
            let mut lookup = engine.lookup(name);
            match (wait(|| Ok(lookup.poll()?.cloned()))?, unfenced) {
                (Err(Refusal::Fenced), Some(stream)) => Some(Ok(stream.metadata)),
                (answer, _) => Some(answer),
            }
        });
        match answer? {
            Ok(found) => {
                self.env().report(seen.borrow_mut().looked_up(sent_at, before, &found))?;
                Some(found)
            }
            Err(refusal) => self.fail(format!("lost: {} gets {refusal:?}", name.key())),
        }
    }

    fn publish(&self, bucket: &'static str) -> Option<()> {
        let metadata = self.look_up(&name_in(bucket, LOGS[0]))?;
        let (name, offset, content) =
            (metadata.name.clone(), metadata.tail, ContentType::default());
        let begun = SnapshotUpload::begin(self.engine(), BlobId(self.env().id()), &content);
        let mut upload = begun.ok()?;
        upload.write(snapshot_at(&name, offset).as_bytes()).ok()?;
        let uploaded = upload.finish().ok()?;
        let mut command = Command::Publish(Publish {
            name: name.clone(),
            target: Target::Offset(offset),
            evidence: None,
            discarded_until: None,
            conditions: Conditions::default(),
            expected: None,
            content,
            blob: Some(uploaded.stored()),
            retain: false,
        });
        let gathered = self.reading(|| evidence::gather(self.engine(), &metadata, &mut command));
        let answer = gathered.ok().and_then(|()| self.submit(bucket, &command));
        uploaded.discard_unless_published();
        answer?.ok().map(|_| self.shared.seen.borrow_mut().published(&name, Some(offset)))
    }

    fn fork(&self, bucket: &'static str) -> Option<()> {
        let other = self.env().pick(&BUCKETS);
        let (name, source) = (name_in(bucket, other), name_in(other, LOGS[1]));
        self.create(
            bucket,
            Create { fork: Some(fork_of(source.clone())), ..Create::new(name.clone()) },
        )?;
        self.shared.seen.borrow_mut().forks.insert(name, source);
        Some(())
    }

    /// Leaves work for the expiry, the rules and the removal of soft-deleted streams.
    fn use_scratch(&self, bucket: &'static str) -> Option<()> {
        let (env, name) = (self.env(), name_in(bucket, SCRATCH));
        let mut create = Create::new(name.clone());
        match env.below(5) {
            0 => return self.submit(bucket, &Command::Delete(name)).map(drop),
            1 => create.fork = Some(fork_of(name_in(env.pick(&BUCKETS), SCRATCH))),
            2 => create.settings.rule = RetentionRule::parse("max-age=1s").ok(),
            _ => create.settings.lifetime = Ttl::from_seconds(env.below(5)).map(Lifetime::Ttl),
        }
        self.create(bucket, create);
        self.submit(bucket, &Command::Append(plain_append(name, "scratch".to_owned()))).map(drop)
    }

    /// Revokes the valid key of a bucket, or creates one.
    fn use_key(&self, bucket: &'static str) -> Option<()> {
        let note = |id, is_valid| self.shared.seen.borrow_mut().keys.insert(id, (bucket, is_valid));
        let keys = self.shared.seen.borrow().keys.clone();
        let valid = keys.iter().find(|(_, it)| **it == (bucket, Some(true)));
        if let Some((id, _)) = valid.filter(|_| self.env().one_in(2)) {
            note(*id, None);
            // A cluster does not know the keys that the other side has created since the split.
            let is_known =
                self.shared.home(bucket) == self.cluster || self.engine().key_now(*id).is_some();
            is_known.then(|| self.submit(bucket, &Command::RevokeKey(*id)))??.ok()?;
            return note(*id, Some(false)).map(drop);
        }
        let (id, scopes) = (self.env().rng.lock().number(), format!("{bucket}/*:read"));
        let key = Key {
            id: KeyId(id),
            hash: KeyHash([0; 32]),
            label: String::new(),
            scopes: Scopes::parse(&scopes).ok()?,
            deleted_buckets: Vec::new(),
            created_at: NodeTime(0),
            expires_at: None,
        };
        self.submit(bucket, &Command::CreateKey { key: Box::new(key), keys_max: usize::MAX })?
            .ok()?;
        note(KeyId(id), Some(true)).map(drop)
    }

    /// One step of the notifier thread. Returns whether more is left.
    fn notify(self: &Rc<Self>) -> bool {
        let engine = self.engine();
        engine.distribute_changes();
        let is_busy = engine.subscriptions.drive();
        self.with_pool(Term::follow);
        while let Some(mut delivery) = engine.subscriptions.next_delivery() {
            let mut bucket = delivery.wake.name.bucket().clone();
            if self.shared.has(Bug::ForeignWake) && self.cluster > 0 {
                bucket = bucket_id(BUCKETS[2]);
            }
            let is_home = self.is_home(bucket.as_str());
            self.spawn(move |process| {
                if wait(|| Ok(delivery.durable.poll()?.then_some(()))).is_some() {
                    process.wake(bucket, is_home);
                    process.env().sleep_up_to(500 * MS);
                    process
                        .engine()
                        .subscriptions
                        .finish_delivery(delivery, Ok(WebhookResult::Done));
                }
            });
        }
        is_busy
    }

    fn wake(&self, bucket: BucketId, is_home: bool) {
        if !is_home {
            self.env()
                .fail(format!("process {} wakes {bucket:?} of another cluster", self.host.id));
        }
        self.shared.seen.borrow_mut().woken.insert(bucket);
    }

    pub(super) fn create(&self, bucket: &str, create: Create) -> Option<()> {
        self.submit(bucket, &Command::Create(Box::new(create)))?.ok().map(drop)
    }

    pub(super) fn submit(
        &self,
        bucket: &str,
        command: &Command,
    ) -> Option<Result<Receipt, Refusal>> {
        self.request(bucket, || {
            let mut pending = self.engine().submit(command).ok()?;
            match wait(|| Ok(pending.poll()?.cloned()))? {
                Outcome::Accepted(receipt) => Some(Ok(receipt)),
                Outcome::Refused(refusal) => Some(Err(refusal)),
                Outcome::Stale => None,
            }
        })
    }

    /// Sends a request for a bucket. Only its home may answer, unless it refuses for the split.
    pub(super) fn request<T>(
        &self,
        bucket: &str,
        send: impl FnOnce() -> Option<Result<T, Refusal>>,
    ) -> Option<Result<T, Refusal>> {
        let was_home = self.is_home(bucket);
        match send()? {
            Err(Refusal::Fenced) => self.host.event("client: fenced"),
            Err(Refusal::BucketMoved { .. } | Refusal::KeyMoved { .. }) => {
                self.host.event("client: wrong cluster");
            }
            answer if was_home => return Some(answer),
            _ => self
                .env()
                .fail(format!("two clusters: process {} answers for {bucket}", self.host.id)),
        }
        None
    }

    pub(super) fn is_home(&self, bucket: &str) -> bool {
        self.shared.home(bucket) == self.cluster
    }

    pub(super) fn fail<T>(&self, text: String) -> Option<T> {
        self.env().fail(text);
        None
    }
}

pub(super) fn plain_append(name: StreamName, message: String) -> Append {
    Append::new(name, Some(ContentType::default()), Body::Message(message.into()))
}

pub(super) fn fork_of(source: StreamName) -> Fork {
    Fork { source, anchor: Anchor::Tail, sub_offset: 0, evidence: None }
}

/// Waits for an answer. `None` if the outcome is unknown.
pub(super) fn wait<T>(mut poll: impl FnMut() -> Result<Option<T>, EngineError>) -> Option<T> {
    let mut pause = 10 * MS;
    loop {
        match poll() {
            Ok(None) => task::sleep(pause),
            answer => return answer.ok()?,
        }
        pause += pause / 2;
    }
}
