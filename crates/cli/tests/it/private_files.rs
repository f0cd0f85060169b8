//! Other users of the machine can read nothing in a data directory, a backup or an export.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

use crate::support::{DEMO, Directory, Server, run};

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("the mode is set");
}

fn mode_of(path: &Path) -> u32 {
    path.metadata().expect("it exists").mode() & 0o777
}

fn made_by_mkdir() -> Directory {
    let directory = Directory::new();
    set_mode(directory.path(), 0o755);
    directory
}

fn content_of(directory: &Directory) -> Vec<PathBuf> {
    let entries = WalkDir::new(directory.path()).min_depth(1).into_iter();
    let paths: Vec<_> = entries.map(|entry| entry.expect("it is readable").into_path()).collect();
    assert_ne!(paths.len(), 0);
    paths
}

/// The files and folders that have one of these permissions.
fn with_any(permissions: u32, directory: &Directory) -> Vec<PathBuf> {
    content_of(directory).into_iter().filter(|path| mode_of(path) & permissions != 0).collect()
}

fn open_to_all(directory: &Directory) {
    for path in content_of(directory) {
        set_mode(&path, if path.is_dir() { 0o755 } else { 0o644 });
    }
}

fn fill(directory: &Directory) -> Server {
    let server = Server::start(directory, DEMO);
    server.create_json("demo/a", "[1]");
    server.run_with(&["snapshot", "put", "demo/a", "-", "--offset", "2"], b"state").ok();
    server
}

#[test]
fn all_that_is_created_in_a_folder_of_the_user_is_private() {
    let all @ [data, backup, restored, saved, export] = &[(); 5].map(|()| made_by_mkdir());
    fill(data).run(&["export", "demo", export.text()]).ok();
    run(&["backup", data.text(), backup.text()]).ok();
    run(&["restore", backup.text(), restored.text()]).ok();
    run(&["inspect", "export", backup.text(), saved.text()]).ok();
    for directory in all {
        assert_eq!(with_any(0o077, directory), [] as [PathBuf; 0]);
        assert_eq!(mode_of(directory.path()), 0o755);
    }
}

#[test]
fn existing_files_become_private_and_those_of_the_user_stay() {
    let [data, backup, elsewhere] = &[(); 3].map(|()| made_by_mkdir());
    drop(fill(data));
    run(&["backup", data.text(), backup.text()]).ok();
    let (notes, link) = (data.path().join("notes.txt"), data.path().join("cut/link"));
    fs::write(&notes, "").unwrap();
    open_to_all(data);
    open_to_all(backup);
    symlink(elsewhere.path(), &link).unwrap();

    drop(Server::start(data, &[]));
    run(&["backup", data.text(), backup.text()]).ok();
    let mut open = with_any(0o077, data);
    open.sort();
    assert_eq!(open, [link, notes]);
    assert_eq!(with_any(0o077, backup), [] as [PathBuf; 0]);
}

#[test]
fn the_group_of_a_setgid_folder_keeps_its_access() {
    let data = Directory::new();
    set_mode(data.path(), 0o2775);
    drop(fill(&data));
    open_to_all(&data);
    drop(Server::start(&data, &[]));
    assert_eq!(with_any(0o007, &data), [] as [PathBuf; 0]);
    assert_eq!(mode_of(&data.path().join("log")), 0o750);
}
