//! The retries of an append that waits for no other, such as a batch of a writer.

use std::sync::Arc;

use tokio::time::Instant;

use super::send::{self, BatchRoute};
use super::{Append, Appended, Content, Outgoing};
use crate::error::Result;
use crate::producer::{Producer, Slot};
use crate::retry::Patience;
use crate::short_wait::Retried;
use crate::stream::AsyncStream;

pub(super) struct Sender {
    pub(super) append: Arc<Append>,
    /// When the first attempt began, once it has failed.
    pub(super) first_attempt: Option<Instant>,
    route: BatchRoute,
    _slot: Option<Slot>,
}

impl Sender {
    /// Without a `producer`, the append gets one from the pool.
    pub(super) fn new(
        stream: &AsyncStream,
        content: Content,
        producer: Option<Producer>,
    ) -> Result<Self> {
        let (append, slot) = Append::new(stream, content, producer)?;
        Ok(Self { append, first_attempt: None, route: BatchRoute::default(), _slot: slot })
    }

    pub(super) async fn send(&mut self, patience: Patience) -> Result<Appended> {
        let mut retry = self.append.stream.session.retry(patience);
        let began = Instant::now();
        let retried = Retried::since(began, patience);
        loop {
            let (append, first_attempt) = (self.append.clone(), self.first_attempt);
            let this = Outgoing { append, first_attempt, token: None, retried };
            match Box::pin(send::one(&this, &mut self.route)).await {
                Ok(appended) => return Ok(appended),
                Err(failure) => retry.wait(failure).await?,
            }
            self.first_attempt = Some(began);
        }
    }
}
