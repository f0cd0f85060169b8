//! hyper and JSON, without retries, producers or any check but that of the status.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde::Serialize;
use serde_json::Value;

use crate::job::{Job, Result, Tally, start_clock, stop_clock};

#[derive(Clone)]
pub struct Floor {
    client: Client<HttpConnector, Full<Bytes>>,
    bucket_url: String,
    scatter_url: String,
}

/// The body of a request that appends to many streams.
#[derive(Serialize)]
struct Appends<'a> {
    appends: Vec<Append<'a>>,
}

#[derive(Serialize)]
struct Append<'a> {
    stream: &'a str,
    messages: [&'a Value; 1],
}

impl Floor {
    pub fn new(url: &str, bucket: &str) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        Self {
            client: Client::builder(TokioExecutor::new()).build(connector),
            bucket_url: format!("{url}/{bucket}"),
            scatter_url: format!("{url}/-/append/{bucket}"),
        }
    }

    pub async fn run(&self, job: &Job) -> Result<()> {
        if job.action == "follow" {
            return self.follow_all(job).await;
        }
        let first = self.url(&job.streams[0]);
        start_clock()?;
        match job.action.as_str() {
            "append" => {
                for message in &job.messages {
                    self.post(&first, message).await?;
                }
            }
            "write" => {
                for batch in job.messages.chunks(job.batch) {
                    self.post(&first, &batch).await?;
                }
            }
            "scatter" => {
                for batch in job.messages.chunks(job.streams.len()) {
                    let pairs = job.streams.iter().zip(batch);
                    let appends = pairs.map(|(stream, it)| Append { stream, messages: [it] });
                    self.post(&self.scatter_url, &Appends { appends: appends.collect() }).await?;
                }
            }
            "create" => {
                for name in &job.streams {
                    self.call("PUT", &self.url(name), Vec::new()).await?;
                }
            }
            "read" => {
                for name in &job.streams {
                    self.read(&self.url(name), &job.tally).await?;
                }
            }
            "bootstrap" => {
                let snapshot = format!("{first}/snapshot/{}", job.offset);
                job.tally.take_snapshot(Some(&self.call("GET", &snapshot, Vec::new()).await?))?;
                self.read(&format!("{first}?offset={}", job.offset), &job.tally).await?;
            }
            _ => return Err(job.unknown()),
        }
        stop_clock()
    }

    async fn follow_all(&self, job: &Job) -> Result<()> {
        let followers = job.streams.iter().map(|name| {
            let url = format!("{}?offset=-1&live=sse", self.url(name));
            tokio::spawn(self.clone().follow(url, job.messages_to_follow(), job.tally.clone()))
        });
        let followers: Vec<_> = followers.collect();
        job.time_followers()?;
        try_join_all(followers).await?.into_iter().collect()
    }

    /// In Headwater's SSE, one line has a batch.
    async fn follow(self, url: String, mut left: usize, tally: Arc<Tally>) -> Result<()> {
        let mut body = self.request("GET", &url, Vec::new()).await?;
        let mut text = Vec::new();
        while left > 0 {
            let frame = body.frame().await.ok_or("the response has ended")??;
            text.extend_from_slice(&frame.into_data().unwrap_or_default());
            let end = text.iter().rposition(|&byte| byte == b'\n').unwrap_or(0);
            for line in text[..end].split(|&byte| byte == b'\n') {
                if line.starts_with(b"data:[") {
                    left -= tally.take(serde_json::from_slice(&line[b"data:".len()..])?);
                }
            }
            text.drain(..end);
        }
        Ok(())
    }

    fn url(&self, name: &str) -> String {
        format!("{}/{name}", self.bucket_url)
    }

    async fn read(&self, url: &str, tally: &Tally) -> Result<()> {
        tally.take(serde_json::from_slice(&self.call("GET", url, Vec::new()).await?)?);
        Ok(())
    }

    async fn post(&self, url: &str, value: &impl Serialize) -> Result<Bytes> {
        self.call("POST", url, serde_json::to_vec(value)?).await
    }

    async fn call(&self, method: &str, url: &str, body: Vec<u8>) -> Result<Bytes> {
        Ok(self.request(method, url, body).await?.collect().await?.to_bytes())
    }

    async fn request(&self, method: &str, url: &str, body: Vec<u8>) -> Result<Incoming> {
        let head = Request::builder().method(method).uri(url);
        let request = head.header("content-type", "application/json").body(Full::from(body))?;
        let response = self.client.request(request).await?;
        if !response.status().is_success() {
            return Err(format!("{method} {url}: {}", response.status()).into());
        }
        Ok(response.into_body())
    }
}
