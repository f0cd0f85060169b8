//! The URL of a prefix in an object store.

use std::fmt;
use std::str::FromStr;

const FORMS: &str = "use s3://NAME[/PREFIX], gs://NAME[/PREFIX] or az://NAME[/PREFIX]";
/// Half of the longest key that the stores accept.
const PREFIX_BYTES_MAX: usize = 512;
/// The folders that a server writes below its prefix, as `docs/format.md` lists them.
const FOLDERS: [&str; 12] = [
    "blob/",
    "body/",
    "checkpoint/",
    "file/",
    "log/",
    "manifest/",
    "member/",
    "node/",
    "probe/",
    "segment/",
    "split/",
    "unused/",
];

/// `s3://NAME[/PREFIX]`, `gs://NAME[/PREFIX]` or `az://NAME[/PREFIX]`. A trailing slash is ignored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreUrl {
    pub(crate) scheme: Scheme,
    pub(crate) bucket: String,
    /// Empty, or ends with a slash.
    pub(crate) prefix: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scheme {
    S3,
    Gcs,
    Azure,
}

impl StoreUrl {
    /// Checks that the store can copy objects between the two prefixes, and that no object of one
    /// lies among those of the other.
    pub fn check_sibling(&self, other: &Self) -> Result<(), String> {
        if self.scheme != other.scheme || self.bucket != other.bucket {
            return Err(format!("{self} and {other} may differ only in the prefix"));
        }
        if self == other {
            return Err(format!("both clusters have the prefix {self}: choose another one"));
        }
        for (inner, outer) in [(self, other), (other, self)] {
            let below = inner.prefix.strip_prefix(&outer.prefix).unwrap_or_default();
            if FOLDERS.iter().any(|folder| below.starts_with(folder)) {
                return Err(format!("{inner} is among the objects of {outer}: choose another one"));
            }
        }
        Ok(())
    }
}

impl FromStr for StoreUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (scheme, rest) = match text.split_once("://") {
            Some(("s3", rest)) => (Scheme::S3, rest),
            Some(("gs", rest)) => (Scheme::Gcs, rest),
            Some(("az", rest)) => (Scheme::Azure, rest),
            Some((name @ ("http" | "https"), _)) => {
                return Err(format!(
                    "{name}:// is not supported: {FORMS}, with the address in AWS_ENDPOINT_URL or \
                     AZURE_STORAGE_ENDPOINT"
                ));
            }
            Some((name, _)) => {
                return Err(format!("{}:// is not supported: {FORMS}", name.escape_debug()));
            }
            None => return Err(format!("the URL has no scheme: {FORMS}")),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !is_name(bucket) {
            return Err("the store needs a name of ASCII letters, digits, '-', '_' and '.'".into());
        }
        if bucket.ends_with("--x-s3") {
            return Err(
                "S3 directory buckets are not supported: their listings are unsorted".into()
            );
        }
        Ok(Self { scheme, bucket: bucket.to_owned(), prefix: parse_prefix(prefix)? })
    }
}

fn parse_prefix(text: &str) -> Result<String, String> {
    if text.len() > PREFIX_BYTES_MAX {
        return Err(format!("the prefix is longer than {PREFIX_BYTES_MAX} bytes"));
    }
    let parts = text.split_terminator('/');
    if !parts.clone().all(is_name) {
        return Err("each part of the prefix needs a name of ASCII letters, digits, '-', '_' and \
                    '.' that does not end with '.'"
            .into());
    }
    Ok(parts.flat_map(|part| [part, "/"]).collect())
}

/// Whether all stores and proxies leave `text` unchanged in a URL. Azure drops trailing dots.
pub(crate) fn is_name(text: &str) -> bool {
    !text.is_empty()
        && !text.ends_with('.')
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = match self.scheme {
            Scheme::S3 => "s3",
            Scheme::Gcs => "gs",
            Scheme::Azure => "az",
        };
        write!(f, "{scheme}://{}", self.bucket)?;
        self.prefix.strip_suffix('/').map_or(Ok(()), |prefix| write!(f, "/{prefix}"))
    }
}
