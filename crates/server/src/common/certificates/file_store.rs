//! Certificates and keys that the server has created or obtained. They are in a folder beside the
//! data directory, so backups do not contain them.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

/// The permissions of the folder and its files.
const FOLDER_MODE: u32 = 0o700;
pub(super) const FILE_MODE: u32 = 0o600;

/// The folder beside `data_dir` whose name is that of the data directory followed by `-suffix`.
pub fn beside(data_dir: &Path, suffix: &str) -> PathBuf {
    // A relative path such as `.` does not contain the name of the directory.
    let named = match data_dir.file_name() {
        Some(_) => data_dir.to_owned(),
        None => std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned()),
    };
    // With a trailing slash, the folder would be inside the data directory.
    let mut name: OsString = named.components().collect::<PathBuf>().into();
    name.push("-");
    name.push(suffix);
    name.into()
}

/// Creates a folder that only its owner can read, if it is missing.
pub(super) fn make_folder(folder: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(FOLDER_MODE).create(folder)
}

/// Writes a file that only its owner can read. The file is replaced atomically: after a crash it
/// has the old or the new text.
pub(super) fn write(file: &Path, text: &str) -> io::Result<()> {
    let new = file.with_added_extension("new");
    let mut options = OpenOptions::new();
    let mut written = options.write(true).create(true).truncate(true).mode(FILE_MODE).open(&new)?;
    written.write_all(text.as_bytes())?;
    written.sync_all()?;
    fs::rename(&new, file)?;
    match file.parent() {
        Some(folder) if folder != Path::new("") => File::open(folder)?.sync_all(),
        _ => File::open(".")?.sync_all(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folder_is_beside_the_data_however_they_are_named() {
        for (data_dir, folder) in [
            ("data", "data-tls"),
            ("/var/lib/headwater", "/var/lib/headwater-tls"),
            ("/var/lib/headwater/", "/var/lib/headwater-tls"),
            ("./data//", "./data-tls"),
        ] {
            assert_eq!(beside(Path::new(data_dir), "tls"), Path::new(folder), "{data_dir}");
        }
        let here = std::env::current_dir().unwrap();
        assert_eq!(beside(Path::new("."), "tls").parent(), here.parent());
    }
}
