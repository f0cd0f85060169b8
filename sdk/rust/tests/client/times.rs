//! Times in projections and on shared connections, and the messages that forks inherit.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use headwater_client::{
    Bucket, BucketBatch, BucketFollowOptions, BucketItem, Fault, ListOptions, Position,
    ProjectionOptions, Result, Start,
};

use crate::server::Server;
use crate::summaries::earlier_server;
use crate::support::{Log, until};

/// The batches until the reader has caught up.
fn export(
    bucket: &Bucket,
    saved: Vec<(String, Position)>,
    options: ProjectionOptions<'_>,
) -> Result<Vec<BucketBatch>> {
    let batch = |item| match item {
        Ok(BucketItem::Batch(batch)) => Some(Ok(batch)),
        Ok(BucketItem::CaughtUp) => None,
        Err(error) => Some(Err(error)),
    };
    bucket.follow_with(saved, options).map_while(batch).collect()
}

fn contents(batches: &[BucketBatch]) -> Vec<String> {
    let text = |batch: &BucketBatch| {
        let numbers: Vec<u8> = batch.messages.iter().map(|it| it.parse().expect("one")).collect();
        format!("{} {numbers:?}", batch.stream_id)
    };
    let mut texts: Vec<_> = batches.iter().map(text).collect();
    texts.sort();
    texts
}

#[test]
fn a_projection_has_the_times_of_single_reads() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let bucket = server.client().bucket("demo")?;
    let mut expected = BTreeMap::from([("text".to_owned(), Vec::new())]);
    for (name, bytes) in [("a", 1), ("b", 1), ("large", 50_000), ("large-too", 50_000)] {
        let stream = bucket.stream(name)?;
        stream.create()?;
        for _ in 0..3 {
            stream.append(format!("\"{}\"", "x".repeat(bytes)))?;
        }
        let batches = stream.read_from(Start::offset("-1").with_times());
        expected.insert(name.to_owned(), batches.flat_map(|batch| batch.unwrap().times).collect());
    }
    let text = bucket.stream("text")?.with_content_type("text/plain");
    text.create()?;
    text.append("no times")?;

    let client = server.client().with_http_client(log.agent(|_| false));
    let mut times = BTreeMap::<_, Vec<_>>::new();
    let options = ProjectionOptions::default().with_times();
    for batch in export(&client.bucket("demo")?, Vec::new(), options)? {
        times.entry(batch.stream_id).or_default().extend(batch.times);
    }
    assert_eq!(times, expected);
    assert_eq!((log.count("/demo/a"), expected["a"].iter().flatten().count()), (0, 3));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn followers_with_times_share_a_second_connection() -> Result<()> {
    let (server, log) = (Server::new(), Log::default());
    let client = server.async_client().with_http_client(log.stalling("nothing"));
    let (mut followers, mut streams) = (Vec::new(), Vec::new());
    for number in 0..12 {
        let path = format!("demo/s-{number}");
        streams.push(server.client().stream(&path)?);
        streams[number].create()?;
        for has_times in [true, false] {
            let start = Start::offset("-1");
            let start = if has_times { start.with_times() } else { start };
            let mut batches = client.stream(&path)?.follow_from(start);
            batches.next().await.transpose()?;
            followers.push(tokio::spawn(async move {
                let mut counts = (0, 0);
                while let Some(batch) = batches.next().await.transpose()? {
                    counts.0 += batch.messages.len();
                    counts.1 += batch.times.iter().flatten().count();
                }
                assert_eq!(counts, (2, if has_times { 2 } else { 0 }));
                Result::<()>::Ok(())
            }));
        }
    }
    until(|| log.count("/-/read/demo?times=true&live") > 0 && log.count("/-/read/demo?live") > 0);
    for stream in streams {
        stream.append("1")?;
        stream.append("2")?;
        stream.close()?;
    }
    try_join_all(followers).await.expect("no panic").into_iter().collect::<Result<()>>()?;
    assert_eq!(log.count("long-poll"), 0);
    Ok(())
}

#[test]
fn a_projection_can_skip_what_forks_have_inherited() -> Result<()> {
    let server = Server::new();
    let bucket = server.client().bucket("demo")?;
    let source = bucket.stream("a")?;
    source.create()?;
    let fork_offset = source.append("1")?.offset;
    let fork = source.fork("demo/b", None)?;
    let fork_end = fork.append("2")?.offset;
    source.fork("demo/idle", None)?;
    let offsets = bucket.list(ListOptions::default()).map(|entry| entry.unwrap().fork_offset());
    assert!(offsets.eq([None, Some(fork_offset.clone()), Some(fork_offset.clone())]));

    let all = export(&bucket, Vec::new(), ProjectionOptions::default())?;
    assert_eq!(contents(&all), ["a [1]", "b [1, 2]", "idle [1]"]);
    let options = ProjectionOptions::default().skip_inherited();
    let own = export(&bucket, Vec::new(), options)?;
    assert_eq!(contents(&own), ["a [1]", "b [2]"]);

    // A gap counts from the fork's offset.
    fork.publish_snapshot(&fork_end, b"3", "application/json")?;
    fork.retain(&fork_end)?;
    let only_fork = BucketFollowOptions { prefix: "b", ..Default::default() };
    let trimmed = export(&bucket, Vec::new(), ProjectionOptions::from(only_fork).skip_inherited());
    assert!(trimmed.unwrap_err().to_string().contains("in the stream b at"));
    let skipping = ProjectionOptions::from(BucketFollowOptions { skip_gaps: true, ..only_fork });
    let gap = export(&bucket, Vec::new(), skipping.skip_inherited())?.remove(0).gap.unwrap();
    assert_eq!((gap.from_offset, gap.to_offset), (fork_offset, fork_end));

    fork.delete()?;
    source.fork("demo/b", None)?.append("3")?;
    let saved = own.iter().map(|batch| (batch.stream_id.clone(), batch.position())).collect();
    let later = export(&bucket, saved, options)?;
    assert_eq!((contents(&later), later[0].replaced), (vec!["b [3]".to_owned()], true));
    Ok(())
}

#[test]
fn the_options_refuse_a_bootstrap_and_a_server_that_names_no_forks() -> Result<()> {
    let bucket = earlier_server().bucket("demo")?;
    let bootstrap = BucketFollowOptions { bootstrap: true, ..Default::default() };
    let bootstrap = ProjectionOptions::from(bootstrap);
    for options in [bootstrap.with_times(), bootstrap.skip_inherited()] {
        let error = export(&bucket, Vec::new(), options).unwrap_err();
        assert_eq!(error.fault(), Some(Fault::Argument));
    }
    let error = export(&bucket, Vec::new(), ProjectionOptions::default().skip_inherited());
    assert!(error.unwrap_err().to_string().contains("no offsets of forks"));
    Ok(())
}
