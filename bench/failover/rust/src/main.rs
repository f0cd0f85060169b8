//! usage: `line-writer URL STREAM`
//!
//! Appends each line of its input, which is a number, with the Rust package.

use std::error::Error;
use std::{env, io};

use headwater_client::Headwater;
use serde_json::json;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [url, name] = &arguments[..] else { return Err("usage: line-writer URL STREAM".into()) };
    let stream = Headwater::new(url, None).bucket("demo")?.stream(name)?;
    for line in io::stdin().lines() {
        stream.append(json!(line?.parse::<u64>()?))?;
    }
    Ok(())
}
