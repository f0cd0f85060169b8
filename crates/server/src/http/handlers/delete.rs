//! `DELETE {stream}` (`protocol.md` §12): deletes a stream.

use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::wire::headers::Fields;
use http::request::Parts;

use crate::http::response::respond::Answer;
use crate::http::{App, StreamRef};

pub(crate) async fn delete(app: &Arc<App>, head: &Parts, stream_ref: StreamRef) -> Answer {
    app.must_exist(&stream_ref).await?;
    let conditions = Fields::of(&head.headers).conditions(app.salt())?;
    let command = Command::Delete(stream_ref.name.clone());
    app.submit_to_stream(head, &stream_ref, command, conditions).await
}
