//! Names and writes the files of an export.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Read, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use headwater_client::escape;
use headwater_offline_commands::start_writeback;
use serde_json::Value;

use crate::client::is_dead;
use crate::failure::{Exit, Failure, Outcome};

/// A file that is being written. Only its owner can read it.
pub(super) struct Output {
    file: BufWriter<EagerFile>,
    path: PathBuf,
    /// The path within the export.
    name: String,
}

/// A new file that the disk writes while more of it arrives, so that its sync is short.
struct EagerFile {
    file: File,
    len: u64,
}

/// The list of the complete streams. Its file is created with the first entry.
pub(super) struct Index<'a> {
    out: &'a Path,
    output: Option<Output>,
}

/// The size of one write.
const WRITE_BYTES: usize = 256 << 10;
/// The least that the disk is asked to write before the sync.
const WRITEBACK_BYTES: u64 = 1 << 20;
const INDEX: &str = "index.ndjson";
const STREAMS: &str = "streams";
const EXTENSIONS: [&str; 5] = ["ndjson", "bin", "offsets", "snapshot", "attrs"];
/// Longer names are cut and get a hash, to stay below the 255 bytes that file systems allow.
const STEM_BYTES_MAX: usize = 200;

/// Fails unless the directory `out` is missing or empty.
pub(super) fn require_empty(out: &Path) -> Outcome {
    let error = match fs::read_dir(out).map(|mut entries| entries.next()) {
        Ok(None) => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(Some(_)) => io::ErrorKind::DirectoryNotEmpty.into(),
        Err(error) => error,
    };
    Err(Failure::because(Exit::Usage, format!("cannot export to {}", out.display()), &error))
}

/// Removes the files of an incomplete stream, so that it can be written again.
pub(super) fn remove_stream(out: &Path, stream: &str) -> Outcome {
    EXTENSIONS.iter().try_for_each(|extension| {
        let path = out.join(file_name(stream, extension));
        match fs::remove_file(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(failed(&path)),
        }
    })
}

/// Lets a later export use `out`, if this one has left no file.
pub(super) fn remove_empty_folder(out: &Path) {
    let _has_files = fs::remove_dir(out.join(STREAMS));
}

impl<'a> Index<'a> {
    pub(super) fn new(out: &'a Path) -> Self {
        Self { out, output: None }
    }

    /// Adds a stream whose files are synced. An interrupted export keeps the entry.
    pub(super) fn add(&mut self, entry: &Value) -> Outcome {
        let output = match &mut self.output {
            Some(output) => output,
            none => none.insert(Output::create(self.out, INDEX.to_owned())?),
        };
        output.write(format!("{entry}\n").as_bytes())?;
        output.file.flush().map_err(failed(&output.path))
    }

    pub(super) fn finish(self) -> Outcome {
        self.output.map_or(Ok(()), |output| output.finish().map(drop))
    }
}

impl Output {
    pub(super) fn of_stream(out: &Path, stream: &str, extension: &str) -> Result<Self, Failure> {
        Self::create(out, file_name(stream, extension))
    }

    fn create(out: &Path, name: String) -> Result<Self, Failure> {
        let path = out.join(&name);
        let folder = DirBuilder::new().recursive(true).mode(0o700).create(out.join(STREAMS));
        let create = |()| File::options().create_new(true).append(true).mode(0o600).open(&path);
        let file = folder.and_then(create).map_err(failed(&path))?;
        let file = EagerFile { file, len: 0 };
        Ok(Self { file: BufWriter::with_capacity(WRITE_BYTES, file), path, name })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Outcome {
        self.file.write_all(bytes).map_err(|error| failed(&self.path)(error))
    }

    /// Writes all of `content`, and finishes the file. Removes it if it stays incomplete.
    pub(super) fn fill(mut self, mut content: impl Read) -> Result<String, Failure> {
        let Err(error) = io::copy(&mut content, &mut self.file) else { return self.finish() };
        let can_repeat = fs::remove_file(&self.path).is_ok() && is_dead(&error);
        Err(failed(&self.path)(error).on_dead_connection(can_repeat))
    }

    /// Syncs the file, and returns its path within the export.
    pub(super) fn finish(mut self) -> Result<String, Failure> {
        let synced = self.file.flush().and_then(|()| self.file.get_ref().file.sync_all());
        synced.map_err(failed(&self.path))?;
        Ok(self.name)
    }
}

impl io::Write for EagerFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (earlier_len, written) = (self.len, self.file.write(bytes)?);
        self.len += written as u64;
        // Only whole steps: a write into a page that is on its way to the disk may have to wait.
        let [start, end] = [earlier_len, self.len].map(|len| len - len % WRITEBACK_BYTES);
        if end > start {
            start_writeback(&self.file, start, end - start);
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn failed(path: &Path) -> impl Fn(io::Error) -> Failure {
    Failure::of_file(Exit::Failed, "save", path)
}

fn file_name(stream: &str, extension: &str) -> String {
    format!("{STREAMS}/{}.{extension}", stem(stream))
}

/// A unique file name for a stream, which is not hidden and does not look like a flag.
fn stem(stream: &str) -> String {
    let mut stem = escape(stream);
    if let Some(first @ (b'.' | b'-' | b'~')) = stem.bytes().next() {
        stem.replace_range(..1, &format!("%{first:X}"));
    }
    if stem.len() <= STEM_BYTES_MAX {
        return stem;
    }
    format!("{}+{}", &stem[..STEM_BYTES_MAX], &blake3::hash(stream.as_bytes()).to_hex()[..32])
}
