//! Does the jobs of one side. `../../workers.py` describes the lines that it exchanges.

mod blocking_client;
mod floor;
mod job;
mod tokio_client;

use std::{env, io};

use headwater_client::{AsyncHeadwater, Headwater};
use tokio::runtime::Runtime;

use crate::floor::Floor;
use crate::job::{Job, Result};

fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [style, kind, url, bucket] = arguments.as_slice() else {
        return Err("expected a style, a side, a URL and a bucket".into());
    };
    if kind == "floor" {
        let (runtime, floor) = (Runtime::new()?, Floor::new(url, bucket));
        serve(|job| runtime.block_on(floor.run(job)))
    } else if style == "async" {
        let (runtime, bucket) = (Runtime::new()?, AsyncHeadwater::new(url, None).bucket(bucket)?);
        serve(|job| runtime.block_on(tokio_client::run(&bucket, job)))
    } else {
        let bucket = Headwater::new(url, None).bucket(bucket)?;
        serve(|job| blocking_client::run(&bucket, job))
    }
}

fn serve(run: impl Fn(&Job) -> Result<()>) -> Result<()> {
    let mut line = String::new();
    while io::stdin().read_line(&mut line)? > 0 {
        let job = Job::load(&line)?;
        run(&job)?;
        println!("{}", job.tally.report()?);
        line.clear();
    }
    Ok(())
}
