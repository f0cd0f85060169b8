//! Runs request handlers within the task of their connection.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use http::Method;
use tokio::runtime;

use crate::dispatch::Service;
use crate::http::{Head, Peer, Reply, RequestBody, is_read, skip_compression_if_nearby};

/// The future of a response, which the task of the connection polls. If the client disconnects, a
/// handler that may change something still runs to its end in a task of its own. So it can clean
/// up, for instance a stored snapshot body that was not published.
pub(super) struct Handler<P: OnPanic> {
    /// `None` after the response.
    work: Option<RunningHandler<P>>,
    runs_to_its_end: bool,
}

type ReplyFuture = Pin<Box<dyn Future<Output = Reply> + Send>>;

struct RunningHandler<P> {
    answer: ReplyFuture,
    /// Creates the response after a panic. It also owns what must be held until the end.
    on_panic: P,
}

/// Creates the response after a panic of the handler.
pub(super) trait OnPanic: FnOnce() -> Reply + Send + Unpin + 'static {}

impl<P: FnOnce() -> Reply + Send + Unpin + 'static> OnPanic for P {}

/// Handles a request. Its permits are returned at the end.
pub(super) fn handle(
    service: Arc<Service>,
    held: impl Send + Unpin + 'static,
    mut head: Head,
    body: RequestBody,
    peer: Option<Peer>,
) -> Handler<impl OnPanic> {
    let only_reads = is_read(&head.method, &head.uri) || head.method == Method::OPTIONS;
    if only_reads {
        skip_compression_if_nearby(&service.app.config, peer, &mut head);
    }
    let answer = service.answer(head, body, peer);
    let on_panic = move || {
        drop(held);
        service.app.panicked()
    };
    Handler { work: Some(RunningHandler { answer, on_panic }), runs_to_its_end: !only_reads }
}

impl<P: OnPanic> Handler<P> {
    /// Lets the handler begin only after `wait`, and not at all if that has a response.
    pub(super) fn delay(&mut self, wait: impl Future<Output = Option<Reply>> + Send + 'static) {
        self.work = self.work.take().map(|RunningHandler { answer, on_panic }| RunningHandler {
            answer: Box::pin(async move {
                match wait.await {
                    Some(reply) => reply,
                    None => answer.await,
                }
            }),
            on_panic,
        });
    }
}

impl<P: OnPanic> Future for Handler<P> {
    type Output = Reply;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Reply> {
        let work = self.work.as_mut().expect("a future must not be polled after it has ended");
        let polled = catch_unwind(AssertUnwindSafe(|| work.answer.as_mut().poll(cx)));
        if let Ok(Poll::Pending) = polled {
            return Poll::Pending;
        }
        let work = self.work.take();
        match polled {
            Ok(reply) => reply,
            Err(_panic) => work.map_or(Poll::Pending, |work| Poll::Ready((work.on_panic)())),
        }
    }
}

impl<P: OnPanic> Drop for Handler<P> {
    fn drop(&mut self) {
        if self.runs_to_its_end
            && let Some(RunningHandler { answer, on_panic }) = self.work.take()
            && let Ok(runtime) = runtime::Handle::try_current()
        {
            // When the process ends, the runtime accepts no tasks. Recovery cleans up then.
            drop(runtime.spawn(async move {
                if AssertUnwindSafe(answer).catch_unwind().await.is_err() {
                    let _unsent = on_panic();
                }
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;
    use tokio::sync::oneshot;

    use super::*;

    /// A handler that counts its end, and what lets it come to it.
    fn handler(
        runs_to_its_end: bool,
    ) -> (Handler<impl OnPanic>, Arc<AtomicUsize>, oneshot::Sender<()>) {
        let (go_on, waits) = oneshot::channel();
        let ended = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&ended);
        let work = async move {
            waits.await.unwrap();
            count.fetch_add(1, Ordering::Relaxed);
            http::Response::new(crate::http::Body::Full(Bytes::new()))
        };
        let work = RunningHandler {
            answer: Box::pin(work),
            on_panic: || unreachable!("it does not panic"),
        };
        (Handler { work: Some(work), runs_to_its_end }, ended, go_on)
    }

    #[tokio::test]
    async fn a_write_handler_continues_after_its_connection_closes() {
        let (mut begun, ended, go_on) = handler(true);
        assert!((&mut begun).now_or_never().is_none());
        drop(begun);
        go_on.send(()).unwrap();
        while ended.load(Ordering::Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn a_handler_that_only_reads_ends_with_its_connection() {
        let (mut begun, _ended, go_on) = handler(false);
        assert!((&mut begun).now_or_never().is_none());
        drop(begun);
        assert!(go_on.is_closed());
    }

    #[tokio::test]
    async fn a_handler_that_has_answered_is_not_run_again() {
        let (mut begun, ended, go_on) = handler(true);
        go_on.send(()).unwrap();
        let _reply = (&mut begun).await;
        drop(begun);
        tokio::task::yield_now().await;
        assert_eq!(ended.load(Ordering::Relaxed), 1);
    }
}
