//! Parses the configuration file: TOML, one key per setting, no sections.
//!
//! All mistakes are reported with their lines, not only the first.

use std::error::Error as _;
use std::fs;
use std::io::{self, Read as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::setting::{Kind, Setting, declared, flags_alone, quoted, settings_of};
use crate::failure::{Exit, Failure};
use crate::output::screen::printable;

/// Default paths. The first existing file is read.
pub(crate) const PLACES: [&str; 2] = ["headwater.toml", "/etc/headwater/config.toml"];

/// Maximum size of the file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Minimum similarity for a suggestion (Jaro-Winkler, 0 to 1).
const RESEMBLANCE_MIN: f64 = 0.8;

/// A file that was read but not parsed.
#[derive(Debug)]
pub(crate) struct File {
    path: PathBuf,
    text: String,
}

/// A setting in the file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) key: String,
    /// Values in the format of the flag. Lists can have several or none.
    pub(crate) values: Vec<String>,
    /// Whether the values are the default.
    pub(crate) is_default: bool,
    /// Counted from 1.
    pub(crate) line: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Mistake {
    /// Counted from 1.
    pub(crate) line: usize,
    pub(crate) what: String,
}

/// What a file contains, in the order of its lines.
pub(crate) struct Parsed {
    pub(crate) entries: Vec<Entry>,
    pub(crate) mistakes: Vec<Mistake>,
}

impl File {
    /// Reads the file `named`, or the first existing one of [`PLACES`].
    pub(crate) fn find(named: Option<&Path>) -> Result<Option<Self>, Failure> {
        let places = named.map_or(PLACES.map(Path::new).to_vec(), |path| vec![path]);
        for path in places {
            match read(path) {
                Ok(bytes) => return Self::decode(path, &bytes).map(Some),
                Err(error) if named.is_none() && is_absent(path, &error) => {}
                Err(error) => return Err(Failure::of_file(Exit::Usage, "read", path)(error)),
            }
        }
        Ok(None)
    }

    fn decode(path: &Path, bytes: &[u8]) -> Result<Self, Failure> {
        if bytes.len() as u64 > FILE_BYTES_MAX {
            let what = format!("{} has more than {FILE_BYTES_MAX} bytes", path.display());
            return Err(Failure::new(Exit::Usage, what));
        }
        // A byte order mark takes precedence over UTF-8.
        let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
        if is_malformed {
            let position = text.find(char::REPLACEMENT_CHARACTER).unwrap_or_default();
            let line = line_of(text.as_bytes(), position);
            let what = format!("{}:{line}: not {}", path.display(), encoding.name());
            return Err(Failure::new(Exit::Usage, what));
        }
        Ok(Self { path: path.to_owned(), text: text.into_owned() })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the settings in the order of their lines. Each value is valid for its flag.
    pub(crate) fn entries(&self) -> Result<Vec<Entry>, Failure> {
        let Parsed { entries, mistakes } = entries(&self.text, declared());
        if mistakes.is_empty() {
            return Ok(entries);
        }
        let path = self.path.display();
        let lines = mistakes.iter().map(|Mistake { line, what }| format!("{path}:{line}: {what}"));
        Err(Failure::new(Exit::Usage, format!("{path} is not a valid configuration file"))
            .causes(lines)
            .hint("`headwater config default` prints every setting and its format"))
    }

    /// Converts an error of clap about the combination of settings in this file.
    pub(crate) fn clashes(&self, error: &clap::Error) -> Failure {
        let what = format!("the settings in {} conflict", self.path.display());
        Failure::new(Exit::Usage, what)
            .causes([summary(error)])
            .hint("each setting of the file has the same requirements as the flag of its name")
    }
}

impl Entry {
    /// The entry as flags. Defaults are omitted, since a flag that is off must not require other
    /// flags.
    pub(crate) fn flags(&self) -> impl Iterator<Item = String> {
        let values = if self.is_default { &[] } else { &self.values[..] };
        values.iter().map(|value| format!("--{}={value}", self.key))
    }
}

/// Whether `error` means that a default path has no file. That includes a working directory which
/// the user may not enter, such as the home of an image's own user. An unreadable file or a closed
/// `/etc/headwater` is an error: without its settings, the server might require no credentials.
fn is_absent(path: &Path, error: &io::Error) -> bool {
    match error.kind() {
        io::ErrorKind::NotFound => true,
        io::ErrorKind::PermissionDenied => path.is_relative() && path.symlink_metadata().is_err(),
        _ => false,
    }
}

/// Reads up to one byte more than a file may have.
fn read(path: &Path) -> io::Result<Vec<u8>> {
    // It would be empty now, and the server would run with the defaults.
    if headwater_server::is_restarted() && fs::metadata(path)?.file_type().is_fifo() {
        return Err(io::Error::other("a restart as a standby cannot read a pipe again"));
    }
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Parses the `declared` settings in `text`.
pub(crate) fn entries(text: &str, declared: Command) -> Parsed {
    let (table, errors) = DeTable::parse_recoverable(text);
    let mut reader = Reader {
        text,
        known: settings_of(declared.clone()),
        flags: flags_alone(declared),
        entries: Vec::new(),
        mistakes: Vec::new(),
    };
    for error in errors {
        let line = reader.line(error.span().map_or(0, |span| span.start));
        reader.mistakes.push(Mistake { line, what: format!("not TOML: {}", error.message()) });
    }
    reader.table("", table.get_ref());
    let Reader { mut entries, mut mistakes, .. } = reader;
    entries.sort_by_key(|entry| entry.line);
    // One mistake can cause several TOML errors on a line. Only the first is kept.
    mistakes.sort_by_key(|mistake| mistake.line);
    mistakes.dedup_by_key(|mistake| mistake.line);
    Parsed { entries, mistakes }
}

struct Reader<'a> {
    text: &'a str,
    known: Vec<Setting>,
    flags: Command,
    entries: Vec<Entry>,
    mistakes: Vec<Mistake>,
}

impl Reader<'_> {
    fn line(&self, position: usize) -> usize {
        line_of(self.text.as_bytes(), position)
    }

    /// Reads a table. `section` is its name followed by a dot.
    fn table(&mut self, section: &str, table: &DeTable<'_>) {
        for (key, value) in table {
            let name = format!("{section}{}", key.get_ref());
            let line = self.line(key.span().start);
            if let DeValue::Table(inner) = value.get_ref() {
                if inner.is_empty() {
                    self.mistakes.push(Mistake { line, what: no_section(&name) });
                }
                self.table(&format!("{name}."), inner);
                continue;
            }
            let Some(setting) = self.known.iter().find(|setting| setting.key() == name) else {
                self.mistakes.push(Mistake { line, what: unknown(&name, &self.known) });
                continue;
            };
            match values(setting, value, &self.flags) {
                Ok(values) => {
                    let is_default = values == setting.default();
                    self.entries.push(Entry { key: name, values, is_default, line });
                }
                Err((position, what)) => {
                    let line = self.line(position);
                    self.mistakes.push(Mistake { line, what: format!("{name}: {what}") });
                }
            }
        }
    }
}

/// Returns the values of `setting` in the format of its flag, or the position and text of a
/// mistake.
fn values(
    setting: &Setting,
    value: &Spanned<DeValue<'_>>,
    flags: &Command,
) -> Result<Vec<String>, (usize, String)> {
    let elements: Vec<&Spanned<DeValue<'_>>> = match value.get_ref() {
        DeValue::Array(elements) if setting.is_list() => elements.iter().collect(),
        _ => vec![value],
    };
    let one = |element: &&Spanned<DeValue<'_>>| {
        let text = spelled(&setting.kind(), element.get_ref())
            .and_then(|text| accepted(setting, &text, flags).map(|()| text));
        text.map_err(|what| (element.span().start, what))
    };
    elements.iter().map(one).collect()
}

/// Converts a TOML value to the format of the flag, if its type is valid.
fn spelled(kind: &Kind, value: &DeValue<'_>) -> Result<String, String> {
    match (kind, value) {
        (Kind::Switch, DeValue::Boolean(answer)) => Ok(answer.to_string()),
        (Kind::Count | Kind::Size, DeValue::Integer(number)) => {
            // The parser has removed underscores. TOML also allows other bases than ten.
            match i128::from_str_radix(number.as_str(), number.radix()) {
                Ok(number) => Ok(number.to_string()),
                Err(_too_long) => Ok(number.as_str().to_owned()),
            }
        }
        (_, DeValue::String(text)) if !matches!(kind, Kind::Switch | Kind::Count) => {
            Ok(text.as_ref().to_owned())
        }
        (_, other) => Err(format!("expected {}, found: {}", kind.describe(), other.type_str())),
    }
}

/// Checks `value` with the flag of `setting`. Missing or conflicting flags are ignored.
fn accepted(setting: &Setting, value: &str, flags: &Command) -> Result<(), String> {
    let flag = format!("--{}={value}", setting.key());
    let Err(error) = flags.clone().try_get_matches_from([flag]) else { return Ok(()) };
    match error.kind() {
        ErrorKind::MissingRequiredArgument | ErrorKind::ArgumentConflict => Ok(()),
        _ if setting.is_secret() => Err("invalid value".to_owned()),
        _ => Err(format!("{}: {}", quoted(value), reason(&error))),
    }
}

/// The reason why clap refused a value.
fn reason(error: &clap::Error) -> String {
    if let Some(cause) = error.source() {
        return cause.to_string();
    }
    match error.get(ContextKind::ValidValue) {
        // clap reports an empty path as a value that is not in an empty list.
        Some(ContextValue::Strings(words)) if words.is_empty() => "must not be empty".to_owned(),
        Some(ContextValue::Strings(words)) => format!("expected one of {}", words.join(", ")),
        _ => summary(error),
    }
}

/// The error message of clap on one line, without usage.
pub(crate) fn summary(error: &clap::Error) -> String {
    let text = error.to_string();
    let what = text.split("\n\n").next().unwrap_or(&text);
    let what = what.strip_prefix("error: ").unwrap_or(what);
    what.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn no_section(name: &str) -> String {
    format!("sections are not supported: {}", quoted(name))
}

fn unknown(name: &str, known: &[Setting]) -> String {
    let mut message = format!("unknown setting {}", quoted(&printable(name)));
    if let Some(near) = nearest(name, known) {
        message.extend(["; did you mean ", near, "?"]);
    }
    if name.contains('.') {
        message.push_str(" Sections are not supported.");
    }
    message
}

/// The setting whose name is most similar to `name`, or to its part after the section.
fn nearest<'a>(name: &str, known: &'a [Setting]) -> Option<&'a str> {
    let whole = name.to_ascii_lowercase().replace(['_', '.'], "-");
    let last = name.rsplit('.').next().unwrap_or(name).to_ascii_lowercase().replace('_', "-");
    let resemblance =
        |key: &str| strsim::jaro_winkler(&whole, key).max(strsim::jaro_winkler(&last, key));
    known
        .iter()
        .map(|setting| (resemblance(setting.key()), setting.key()))
        .filter(|(resemblance, _)| *resemblance >= RESEMBLANCE_MIN)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, key)| key)
}

/// The line, counted from 1, that has the byte at `position`.
fn line_of(text: &[u8], position: usize) -> usize {
    let before = &text[..position.min(text.len())];
    1 + memchr::memchr_iter(b'\n', before).count()
}
