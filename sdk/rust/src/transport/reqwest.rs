//! The application's `reqwest::Client` as the HTTP client.

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::{Request, Response};
use http_body_util::BodyExt as _;

use super::failure::{of_io, to_io};
use super::{HttpClient, ResponseFuture};
use crate::error::HeadwaterError;

impl HttpClient for reqwest::Client {
    fn send(&self, request: Request<Bytes>) -> ResponseFuture {
        let client = self.clone();
        Box::pin(async move {
            let request = request.try_into().map_err(convert)?;
            let response = Response::from(client.execute(request).await.map_err(convert)?);
            Ok(response.map(|body| body.into_data_stream().map_err(convert).boxed()))
        })
    }
}

fn convert(error: reqwest::Error) -> HeadwaterError {
    // The URL can have a signed link.
    let error = error.without_url();
    if error.is_builder() {
        HeadwaterError::bad_connection(error)
    } else {
        of_io(to_io(&error, error.is_connect()))
    }
}
