//! Whether a source with another path is the stream that a copy was made from.
//!
//! The content of the copy cannot show that, since one stream can be the beginning of another.

use blake3::Hasher;

use crate::copy::copy_of::SourcePath;
use crate::copy::stream_reader::StreamReader;
use crate::failure::Failure;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Provenance {
    /// The paths raise no doubt.
    Same,
    /// The copy names no source, and its name is not the path of this one.
    Unnamed,
    /// The path has changed, and nothing shows that the stream has.
    Moved,
    Other,
}

impl Provenance {
    /// `name` is that of the copy.
    pub(super) fn of(
        copy: &StreamReader<'_>,
        name: &str,
        source: &StreamReader<'_>,
    ) -> Result<Self, Failure> {
        let own_path = SourcePath::of(&format!("/{}", name.trim_start_matches('/')));
        let is_unnamed = copy.is_imported() && copy.properties.copy_of.is_none();
        // The copy of a path with an encoded slash would name it.
        let decoded = source.path().map(|path| path.replace("%2F", "/").replace("%2f", "/"));
        let implied = (is_unnamed && decoded.as_deref() == Some(name)).then(|| own_path.clone());
        Ok(match (copy.source_path().or(implied), source.source_path()) {
            (Some(known), Some(path)) if known.matches(&path) => Self::Same,
            (Some(known), Some(path)) if is_other_stream(&known, &path, source)? => Self::Other,
            (Some(_), Some(_)) => Self::Moved,
            // Only an imported stream on Headwater can be another copy of the same source.
            (Some(_), None) if !source.is_imported() => Self::Other,
            (None, Some(path)) if path.matches(&own_path) => Self::Same,
            (None, _) if is_unnamed => Self::Unnamed,
            _ => Self::Same,
        })
    }

    /// What a warning says about the copy.
    pub(super) fn doubt(self) -> Option<&'static str> {
        match self {
            Self::Same => None,
            Self::Unnamed => Some("does not name its source"),
            Self::Moved | Self::Other => Some("was imported from another path"),
        }
    }
}

/// Asks the server of `source` for the `known` path. If that is impossible, the paths decide.
fn is_other_stream(
    known: &SourcePath,
    path: &SourcePath,
    source: &StreamReader<'_>,
) -> Result<bool, Failure> {
    let Some(first_path) = known.completed_by(path).filter(|_| !source.is_headwater()) else {
        return Ok(known.is_beside(path));
    };
    match source.open_beside(&first_path) {
        Ok(_) => {}
        Err(failure) if failure.is_missing() => return Ok(false),
        Err(_) => return Ok(known.is_beside(path)),
    }
    // Both paths can lead to one growing stream, so the first path is opened after this read.
    let content = hash_beginning(source, u64::MAX)?;
    let first = source.open_beside(&first_path)?;
    Ok(hash_beginning(&first, content.count())?.finalize() != content.finalize())
}

fn hash_beginning(stream: &StreamReader<'_>, bytes_max: u64) -> Result<Hasher, Failure> {
    let mut content = Hasher::new();
    let separator: &[u8] = if stream.is_json() { b"\n" } else { b"" };
    stream.each_piece(None, |piece| {
        for bytes in [piece, separator] {
            let room = usize::try_from(bytes_max - content.count()).unwrap_or(usize::MAX);
            content.update(&bytes[..bytes.len().min(room)]);
        }
        Ok(())
    })?;
    Ok(content)
}
