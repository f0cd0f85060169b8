//! `DELETE {stream}` (`protocol.md` §12): deletes a stream.

use headwater_core::command::Command;
use headwater_core::wire::headers::Fields;

use crate::http::{HandlerResult, Head, StreamRef};
use crate::node::OwnerHandle;

pub(crate) async fn delete(
    owner: &OwnerHandle,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    owner.handle.must_exist(&stream_ref).await?;
    let conditions = Fields::of(&head.headers).conditions(&stream_ref.name, owner.handle.salt())?;
    let command = Command::Delete(stream_ref.name.clone());
    owner.submit_to_stream(head, &stream_ref, command, conditions).await
}
