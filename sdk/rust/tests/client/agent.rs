//! A blocking HTTP client of the application, whose middleware may wait or call the server.

use std::io::Read as _;
use std::thread;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use headwater_client::{HeadwaterError, HttpClient, ResponseFuture};
use http::Request;
use http::header::CONTENT_LENGTH;
use tokio::sync::{mpsc, oneshot};
use ureq::middleware::Middleware;

use crate::caller::network;

/// Each request takes a thread.
pub(crate) struct Agent(ureq::Agent);

impl Agent {
    pub(crate) fn with(middleware: impl Middleware) -> Self {
        let config = ureq::Agent::config_builder().http_status_as_error(false).max_redirects(0);
        Self(config.middleware(middleware).build().into())
    }
}

impl HttpClient for Agent {
    fn send(&self, request: Request<Bytes>) -> ResponseFuture {
        let (agent, (reply, response)) = (self.0.clone(), oneshot::channel());
        thread::spawn(move || {
            let sent = if request.headers().contains_key(CONTENT_LENGTH) {
                agent.run(request.map(Vec::from))
            } else {
                agent.run(request.map(drop))
            };
            let (head, body) = match sent {
                Ok(response) => response.into_parts(),
                Err(error) => return drop(reply.send(Err(network(error)))),
            };
            let (chunks, mut received) = mpsc::channel(1);
            let received = stream::poll_fn(move |context| received.poll_recv(context));
            drop(reply.send(Ok(http::Response::from_parts(head, received.boxed()))));
            let (mut body, mut buffer) = (body.into_reader(), vec![0; 64 << 10]);
            loop {
                let chunk = match body.read(&mut buffer) {
                    Ok(0) => return,
                    Ok(length) => Ok(Bytes::copy_from_slice(&buffer[..length])),
                    Err(error) => return drop(chunks.blocking_send(Err(network(error)))),
                };
                if chunks.blocking_send(chunk).is_err() {
                    return;
                }
            }
        });
        let panicked = |_closed| HeadwaterError::Invalid("the middleware panicked".to_owned());
        Box::pin(async move { response.await.map_err(panicked)? })
    }
}
