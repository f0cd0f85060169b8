//! Catches the path of a data directory that was written for a shell. Environment files and the
//! configuration file pass it on as it is, and the server would start empty in a new directory.

use std::path::Path;

/// Refuses to create a data directory whose path has a `~`, a variable or a comment. A directory
/// that exists may have any name.
///
/// # Errors
///
/// Names the directory and the cause.
pub fn check_new_data_dir(path: &Path) -> Result<(), String> {
    if path.exists() {
        return Ok(());
    }
    // An earlier mistake may have left a folder such as `~` in the working directory.
    let is_first = |folder: &Path| folder.parent() == Some(Path::new(""));
    let new = path.ancestors().filter(|folder| is_first(folder) || !folder.exists());
    let mut names = new.filter_map(|folder| Some((folder.file_name()?.to_str()?, folder)));
    let cause = names.find_map(|(name, folder)| shell_syntax(name, is_first(folder)));
    cause.map_or(Ok(()), |cause| {
        Err(format!(
            "the data directory \"{}\" does not exist, and {cause}: write the plain path, or \
             create the directory if you mean this name",
            path.display()
        ))
    })
}

fn shell_syntax(name: &str, is_first: bool) -> Option<&'static str> {
    let begins_variable = |c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '{' | '(');
    if name.contains(" #") || name.contains("\t#") {
        Some("the # in its path does not begin a comment")
    } else if is_first && name.starts_with('~') {
        Some("only a shell expands the ~ in its path")
    } else if name.split('$').skip(1).any(|rest| rest.starts_with(begins_variable)) {
        Some("only a shell expands the $ variable in its path")
    } else {
        None
    }
}
