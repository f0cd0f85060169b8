//! Generates multi-stream appends.

use headwater_core::command::{Body, Command};
use headwater_core::ids::StreamName;
use headwater_core::json::Messages;
use headwater_core::state::{Now, ProducerStamp};
use headwater_core::stream::create::{Create, NewStream};

use super::Workload;
use crate::model::{Action, Model};

/// An append, and what happens instead if its stream is missing.
pub(crate) struct Element {
    pub(crate) append: Action,
    pub(crate) create: Option<Action>,
}

impl Workload {
    /// Appends to streams of one bucket. A stream often has several.
    pub(crate) fn multi(&mut self, model: &Model, now: Now) -> Vec<Element> {
        let bucket = self.name(model).bucket();
        let names: Vec<_> = self.names.iter().filter(|it| it.bucket() == bucket).cloned().collect();
        let element = |_| {
            let (name, close) = (self.rng.pick(&names).clone(), self.rng.one_in(30));
            let is_missing = model.visible(&name).is_none();
            let mut append = self.append_to(name, model, close);
            self.add_frame(&mut append);
            let creates = self.rng.one_in(4) != is_missing && !append.messages.is_empty();
            Element { create: creates.then(|| self.create_by(&mut append, now)), append }
        };
        (0..3).map(element).collect()
    }

    /// Two consecutive batches of a producer for one or two streams, which often have the first.
    pub(crate) fn resent(&mut self, model: &Model) -> Vec<Element> {
        let first = self.name(model);
        let is_beside = |name: &&StreamName| {
            name.bucket() == first.bucket() && **name != first && model.visible(name).is_some()
        };
        let second = self.names.iter().find(is_beside).cloned().filter(|_| self.rng.one_in(2));
        let mut elements = Vec::new();
        for name in [first].into_iter().chain(second) {
            let id = *self.rng.pick(&["ann", "ann", "bob"]);
            let known = model.streams.get(&name).and_then(|stream| stream.producers.get(id));
            let epoch = known.map_or(0, |known| known.epoch);
            let start = known.map_or(0, |known| known.seq + u64::from(self.rng.one_in(3)));
            for seq in [start, start + 1] {
                let mut action = self.append_to(name.clone(), model, false);
                if let Command::Append(append) = &mut action.command {
                    append.producer = Some(ProducerStamp { id: id.into(), epoch, seq });
                }
                elements.push(Element { append: action, create: None });
            }
        }
        elements
    }

    /// Sometimes adds a second message to an append that is not JSON.
    fn add_frame(&mut self, action: &mut Action) {
        if let Command::Append(append) = &mut action.command
            && let Body::Message(first) = &append.body
            && self.rng.one_in(3)
        {
            action.messages.push(first.slice(..first.len().div_ceil(2)));
            append.body = Body::Frames(Messages::of(&[&action.messages[0], &action.messages[1]]));
        }
    }

    /// The create with the content of an append. The model has no creates with a producer or a
    /// condition, so the append loses them.
    fn create_by(&mut self, action: &mut Action, now: Now) -> Action {
        let Command::Append(append) = &mut action.command else { unreachable!("it is an append") };
        (append.producer, append.stream_seq, append.record_match) = (None, None, None);
        let create = Create {
            content: append.content.clone(),
            body: append.body.clone(),
            closed: append.close,
            settings: NewStream {
                lifetime: self.lifetime(now),
                attributes: self.rng.one_in(8).then(|| self.object()),
                rule: self.initial_rule(),
            },
            ..Create::new(append.name.clone())
        };
        Action { command: Command::Create(Box::new(create)), ..action.clone() }
    }
}
