//! A profile in `~/.aws/config` and `~/.aws/credentials`.

use std::collections::HashMap;
use std::fmt::Display;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use configparser::ini::Ini;

use crate::failure::refused;
use crate::store::{Error, Result};
use crate::variables::Variables;

const FILE_BYTES_MAX: u64 = 4 << 20;
const CONFIG_FILE: &str = "AWS_CONFIG_FILE";
const CREDENTIALS_FILE: &str = "AWS_SHARED_CREDENTIALS_FILE";

/// The values in a section. A nested one has a name such as `s3.addressing_style`.
type Settings = HashMap<String, String>;

/// The name of a profile, and its files.
#[derive(Debug, Clone)]
pub(super) struct Location {
    name: String,
    config: Option<PathBuf>,
    credentials: Option<PathBuf>,
    /// A variable that names a file which does not exist.
    missing_file: Option<&'static str>,
}

/// Without files, the default profile is empty.
pub(super) struct Profile {
    pub(super) location: Location,
    settings: Settings,
    is_in_credentials_file: bool,
}

impl Profile {
    pub(super) fn load(variables: Variables<'_>) -> Result<Self> {
        let name = variables.text("AWS_PROFILE")?.or(variables.text("AWS_DEFAULT_PROFILE")?);
        let home = variables.text("HOME")?.map(PathBuf::from);
        let path = |variable, default: &str| -> Result<_> {
            let path = variables.text(variable)?.unwrap_or_else(|| default.to_owned());
            Ok(match path.strip_prefix("~/") {
                Some(rest) => home.as_ref().map(|home| home.join(rest)),
                None => Some(path.into()),
            })
        };
        let config = path(CONFIG_FILE, "~/.aws/config")?;
        let credentials = path(CREDENTIALS_FILE, "~/.aws/credentials")?;
        let missing_file = [(CREDENTIALS_FILE, &credentials), (CONFIG_FILE, &config)]
            .into_iter()
            .find(|(variable, path)| {
                variables.is_set(variable) && existing(path.as_ref()).is_none()
            })
            .map(|(variable, _)| variable);
        let name = name.unwrap_or_else(|| "default".to_owned());
        Self::read_from(Location { name, config, credentials, missing_file })
    }

    pub(super) fn read_from(location: Location) -> Result<Self> {
        let name = location.name.as_str();
        let mut config = read_sections(location.config.as_ref())?;
        let credentials = read_sections(location.credentials.as_ref())?.remove(name);
        let in_config = (config.remove(&format!("profile {name}")))
            .or_else(|| config.remove(name).filter(|_| name == "default"));
        let exists = name == "default" || in_config.is_some() || credentials.is_some();
        let is_in_credentials_file = credentials.as_ref().is_some_and(|values| !values.is_empty());
        let mut settings = in_config.unwrap_or_default();
        let credentials = credentials.unwrap_or_default();
        // Keys and session token never come from different files.
        if credentials.keys().any(|name| name.starts_with("aws_")) {
            settings.retain(|name, _| !name.starts_with("aws_"));
        }
        settings.extend(credentials);
        let mut profile = Self { location: location.clone(), settings, is_in_credentials_file };
        if !exists {
            return Err(profile.error(format!(
                "not found: check AWS_PROFILE, or add [{name}] to {} or [profile {name}] to {}",
                location.credentials.unwrap_or_else(|| "~/.aws/credentials".into()).display(),
                location.config.unwrap_or_else(|| "~/.aws/config".into()).display(),
            )));
        }
        if let Some(services) = profile.settings.get("services") {
            let section = format!("services {services}");
            let missing = || profile.error(format!("the config file has no [{section}]"));
            let endpoints = config.remove(&section).ok_or_else(missing)?;
            profile.settings.extend(endpoints);
        }
        Ok(profile)
    }

    /// Reads settings with the checks that variables get.
    pub(super) fn read<T>(&self, read: impl FnOnce(Variables<'_>) -> Result<T>) -> Result<T> {
        read(Variables(&|name| self.settings.get(name).cloned())).map_err(|error| self.error(error))
    }

    /// Refuses a profile that was meant to have keys. The machine's role would silently replace it.
    pub(super) fn check_may_lack_keys(&self) -> Result<()> {
        match self.location.missing_file {
            Some(variable) => Err(refused(format!("{variable} names a file that does not exist"))),
            None if self.is_in_credentials_file => {
                Err(self.error("the credentials file has no aws_access_key_id for it"))
            }
            None => Ok(()),
        }
    }

    pub(super) fn error(&self, reason: impl Display) -> Error {
        refused(format!("AWS profile {}: {reason}", self.location.name))
    }
}

/// Also `None` in a directory that cannot be entered, such as the home of another user.
fn existing(path: Option<&PathBuf>) -> Option<&PathBuf> {
    path.filter(|path| path.exists())
}

fn read_sections(path: Option<&PathBuf>) -> Result<HashMap<String, Settings>> {
    let Some(path) = existing(path) else { return Ok(HashMap::new()) };
    let invalid = |reason: &dyn Display| refused(format!("{}: {reason}", path.display()));
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| invalid(&error))? as u64 > FILE_BYTES_MAX {
        return Err(invalid(&format!("the file is longer than {FILE_BYTES_MAX} bytes")));
    }
    // A byte order mark takes precedence over UTF-8. Without one, UTF-16 has NUL characters.
    let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
    if text.contains('\0') {
        return Err(invalid(&"save the file as UTF-8"));
    }
    let mut ini = Ini::new_cs();
    ini.set_default_section("");
    ini.set_multiline(true);
    // A secret may contain `#` and `;`.
    ini.set_inline_comment_symbols(Some(&[]));
    let sections = ini.read(text.into_owned()).map_err(|error| invalid(&error))?;
    Ok(sections.into_iter().map(|(name, values)| (section_name(&name), flatten(values))).collect())
}

/// `[profile  "a b"]` has the name `profile a b`.
fn section_name(text: &str) -> String {
    text.replace('"', "").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Indented lines are nested below a name without a value. Otherwise they belong to the section.
fn flatten(values: HashMap<String, Option<String>>) -> Settings {
    let mut settings = Settings::new();
    let mut add =
        |name: String, value: &str| settings.insert(name.to_lowercase(), without_comment(value));
    for (name, text) in values {
        let text = text.unwrap_or_default();
        let (value, indented) = text.split_once('\n').unwrap_or((&text, ""));
        let is_parent = value.is_empty() || value.starts_with(['#', ';']);
        let prefix = if is_parent { format!("{name}.") } else { String::new() };
        for (name, value) in indented.lines().filter_map(|line| line.split_once('=')) {
            add(format!("{prefix}{}", name.trim()), value.trim());
        }
        add(name, value);
    }
    settings
}

/// A comment after a value begins with white space.
fn without_comment(value: &str) -> String {
    let start = [" #", " ;", "\t#", "\t;"].iter().filter_map(|mark| value.find(mark)).min();
    value[..start.unwrap_or(value.len())].trim().to_owned()
}
