//! A recorded editing session, and the stream that has its edits.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::connection::{Connection, LARGE_BUFFER};
use crate::failure::{Exit, Failure};
use crate::load::Content;
use crate::refuse_unsupported;
use crate::session::Session;
use crate::target::Target;

const EDITS_PER_APPEND: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Trace {
    pub(crate) end_content: String,
    pub(crate) txns: Vec<Edit>,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct Edit {
    patches: Vec<Patch>,
}

/// A position, the number of characters to delete there, and the text to insert.
#[derive(Deserialize, Serialize)]
struct Patch(usize, usize, String);

impl Trace {
    pub(crate) fn load(path: &Path) -> Result<Self, Failure> {
        Self::read(path).map_err(|error| {
            Failure::because(Exit::Usage, format!("cannot use {}", path.display()), &error)
        })
    }

    fn read(path: &Path) -> io::Result<Self> {
        let trace: Self = serde_json::from_slice(&std::fs::read(path)?)?;
        let mut text = Vec::new();
        apply(&mut text, &trace.txns)?;
        let is_valid = text == trace.end_content.as_bytes();
        is_valid.then_some(trace).ok_or_else(|| io::Error::other("its edits do not give its text"))
    }

    /// Creates a stream with all edits, and returns its path. With `later_edits`, it publishes the
    /// `snapshot` of the edits before that many last ones.
    pub(crate) async fn write(
        &self,
        session: &Session,
        later_edits: Option<usize>,
        content: Content,
        snapshot: impl Fn(&[Edit]) -> io::Result<Vec<u8>>,
    ) -> Result<String, Failure> {
        let target = &session.target;
        let stream = target.stream(session.create(1, Content::Json.media_type()).await?.start);
        let covered = later_edits.map_or(0, |last| self.txns.len().saturating_sub(last));
        let (before, after) = self.txns.split_at(covered);
        let failed = |error| Failure::because(Exit::Failed, "cannot write the document", &error);
        let mut connection = session.connect(LARGE_BUFFER).await?;
        if let Some(offset) =
            append(target, &stream, &mut connection, before).await.map_err(failed)?
        {
            let path = target.part(&stream, &format!("snapshot/{offset}"));
            let body = snapshot(before).map_err(failed)?;
            let publish = target.with_body("PUT", &path, content.media_type(), &body);
            let (head, _) = connection.exchange(&publish).await.map_err(failed)?;
            refuse_unsupported(head.status, "snapshot")?;
        }
        append(target, &stream, &mut connection, after).await.map_err(failed)?;
        Ok(stream)
    }
}

/// The snapshot and the later edits in the body of a multipart bootstrap.
pub(crate) fn parse_bootstrap(body: &[u8]) -> io::Result<(&str, Vec<Edit>)> {
    let parts = str::from_utf8(body).map_err(io::Error::other)?;
    let (boundary, parts) = parts.split_once("\r\n").unwrap_or_default();
    let delimiter = format!("\r\n{boundary}");
    let mut contents =
        parts.split(&delimiter).filter_map(|part| Some(part.split_once("\r\n\r\n")?.1));
    let snapshot = contents.next().unwrap_or_default();
    Ok((snapshot, contents.map(serde_json::from_str).collect::<Result<_, _>>()?))
}

pub(crate) fn apply(text: &mut Vec<u8>, edits: &[Edit]) -> io::Result<()> {
    for Patch(at, deleted, inserted) in edits.iter().flat_map(|edit| &edit.patches) {
        let end = at.checked_add(*deleted).filter(|end| *end <= text.len());
        let end = end.ok_or_else(|| io::Error::other("an edit is outside of the text"))?;
        text.splice(*at..end, inserted.bytes());
    }
    Ok(())
}

/// Returns the offset after the last edit, if there is one.
async fn append(
    target: &Target,
    stream: &str,
    connection: &mut Connection,
    edits: &[Edit],
) -> io::Result<Option<String>> {
    let mut offset = None;
    for edits in edits.chunks(EDITS_PER_APPEND) {
        let body = serde_json::to_vec(edits)?;
        let request = target.with_body("POST", stream, Content::Json.media_type(), &body);
        let (head, _) = connection.exchange(&request).await?;
        if !head.is_success() {
            return Err(head.unexpected());
        }
        offset = head.next_offset;
    }
    Ok(offset)
}
