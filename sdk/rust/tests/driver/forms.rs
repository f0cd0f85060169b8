//! The operation `fits`, with which sdk/scenarios compares the packages' tables of routes.

use std::collections::HashMap;

use headwater_client::BoxError;
use headwater_client::internal::ResponseForm;
use http::{Method, Response};
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
struct Question {
    method: String,
    path: String,
    responses: Vec<Sample>,
}

#[derive(Deserialize)]
struct Sample {
    status: u16,
    headers: HashMap<String, String>,
    body: String,
}

/// Says for each response in the request `line` whether it has the form of the route.
pub(crate) fn fits(line: &str) -> Result<Value, BoxError> {
    let question: Question = serde_json::from_str(line)?;
    let method: Method = question.method.parse()?;
    let form = ResponseForm::of(&method, &question.path);
    let mut verdicts = Vec::new();
    for sample in question.responses {
        let mut head = Response::builder().status(sample.status);
        for (name, value) in sample.headers {
            head = head.header(name, value);
        }
        verdicts.push(form.check(&head.body(())?, sample.body.as_bytes()).is_ok());
    }
    Ok(verdicts.into())
}
