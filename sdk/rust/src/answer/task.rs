//! The task that starts an answer, watches for a stop, and writes the end.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use http::{Method, Response};
use tokio::sync::watch;
use tokio::time::sleep;

use super::drain::Registration;
use super::heartbeat::Heartbeat;
use super::progress::Progress;
use super::{AnswerEvent, EndReason, STOP_WAIT};
use crate::append::AppendOptions;
use crate::cancellation::{CancelOnDrop, Cancellation, cancelled};
use crate::error::{CLOSED_CODE, HeadwaterError, Result};
use crate::message::Message;
use crate::retry::{Attempt, Failure, Kind, Patience};
use crate::stream::AsyncStream;
use crate::writer::AsyncWriter;

/// While the model is silent, the stream is checked at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_REFUSED_CHECKS: u32 = 3;

pub(super) struct Task {
    pub(super) _registration: Registration,
    pub(super) stream: AsyncStream,
    pub(super) writer: Arc<AsyncWriter>,
    pub(super) wish: watch::Sender<Option<EndReason>>,
    pub(super) report: watch::Sender<Progress>,
    pub(super) abandoned: Cancellation,
    pub(super) cancellation: Option<Cancellation>,
    /// Ends the writer's retries together with this task.
    pub(super) _ended: CancelOnDrop,
}

impl Task {
    pub(super) async fn run(self) {
        // Without a caller, the end is retried as long as a single request.
        let give_up = async {
            self.until_abandoned().await;
            sleep(self.stream.session.settings.retry_for.max(STOP_WAIT)).await;
        };
        let result = tokio::select! {
            result = Box::pin(self.write()) => result,
            () = give_up => Ok(EndReason::Stopped),
        };
        self.report.send_replace(Progress::Ended(match result {
            Err(error) if error.code() == Some(CLOSED_CODE) => Ok(EndReason::Stopped),
            result => result,
        }));
    }

    async fn write(&self) -> Result<EndReason> {
        let first = AppendOptions { expect_offset: Some("-1"), ..AppendOptions::default() };
        self.stream.append_at_once(Message::json(&AnswerEvent::Start)?, first).await?;
        let heartbeat = Heartbeat::start(&self.stream, self.writer.clone());
        self.report.send_replace(Progress::Started);
        let result = self.write_end().await;
        if let Some(heartbeat) = heartbeat {
            heartbeat.stop().await;
        }
        result
    }

    /// Waits for the reason, and for the queued tokens.
    async fn write_end(&self) -> Result<EndReason> {
        let mut wish = self.wish.subscribe();
        tokio::select! {
            () = async { drop(wish.wait_for(Option::is_some).await) } => {}
            () = self.until_abandoned() => {}
            _ = self.writer.failure() => {}
            result = self.until_closed() => return result.map(|()| EndReason::Stopped),
        }
        if let Err(error) = self.writer.flush().await {
            // Without an end, readers would wait for ever.
            if !is_gone(&error) {
                drop(
                    self.stream.end_answer(EndReason::Error, self.stream.session.patience()).await,
                );
            }
            return Err(error);
        }
        let is_abandoned = self.abandoned.is_cancelled()
            || self.cancellation.as_ref().is_some_and(Cancellation::is_cancelled);
        let wish = wish.borrow().filter(|wish| !is_abandoned || *wish != EndReason::Complete);
        let reason = wish.unwrap_or(EndReason::Stopped);
        self.stream.end_answer(reason, Patience::Unlimited).await?;
        Ok(reason)
    }

    async fn until_abandoned(&self) {
        tokio::select! {
            () = self.abandoned.cancelled() => {}
            () = cancelled(self.cancellation.as_ref()) => {}
        }
    }

    /// While tokens come, their appends find a closed stream.
    async fn until_closed(&self) -> Result<()> {
        let (mut tokens, mut refused) = (0, 0);
        while refused < MAX_REFUSED_CHECKS {
            sleep(CHECK_INTERVAL).await;
            let tokens_before = std::mem::replace(&mut tokens, self.writer.count());
            if tokens != tokens_before {
                continue;
            }
            match self.check().await {
                Ok(response) if response.headers().contains_key("stream-closed") => return Ok(()),
                Ok(_) => refused = 0,
                Err(Failure { kind: Kind::Temporary | Kind::Lasting, .. }) => {}
                Err(Failure { error, .. }) if is_gone(&error) => return Err(error),
                Err(_) => refused += 1,
            }
        }
        // The credential cannot read. Only the next token finds the stop.
        pending().await
    }

    async fn check(&self) -> Attempt<Response<Vec<u8>>> {
        match self.stream.request(Method::HEAD).attempt().await {
            // Only an error body shows that this is not the 404 of a proxy.
            Err(failure) if is_gone(&failure.error) => {
                self.stream.request(Method::GET).query("offset", "now").attempt().await
            }
            result => result,
        }
    }
}

/// The stream is closed, deleted or replaced.
fn is_gone(error: &HeadwaterError) -> bool {
    matches!(error.status(), Some(404 | 409 | 410)) && !error.is_redacted()
}
