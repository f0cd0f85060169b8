//! Refuses input that is not in the character set which its stream declares. The server stores the
//! bytes unchanged, so readers would decode them wrongly.

use headwater_core::json::is_utf16;

use crate::failure::hint::shell;
use crate::failure::{Exit, Failure, Outcome};
use crate::json;

/// Checks the argument `data`, which is always UTF-8. `what` completes "cannot …".
pub(crate) fn check_argument(data: Option<&str>, content_type: &str, what: &str) -> Outcome {
    let argument = data.filter(|data| *data != "-" && !json::is_json(content_type));
    let Some((argument, charset)) = argument.zip(of(content_type)) else { return Ok(()) };
    let extends_ascii = !charset.starts_with("utf") && !charset.starts_with("ucs");
    if is_utf8(&charset) || argument.is_empty() || (extends_ascii && argument.is_ascii()) {
        return Ok(());
    }
    Err(Failure::new(Exit::Failed, format!("cannot {what}"))
        .causes([format!("the stream declares {charset}, but the argument is UTF-8")])
        .hint(format!("pipe the text through `iconv -t {}`", shell(&charset))))
}

/// Checks the first bytes of the input. Windows PowerShell writes files in UTF-16.
pub(crate) fn check_beginning(input: &[u8], content_type: &str, what: &str) -> Outcome {
    if !is_utf16(input) || !of(content_type).is_some_and(|charset| is_utf8(&charset)) {
        return Ok(());
    }
    Err(Failure::new(Exit::Failed, format!("cannot {what}"))
        .causes(["the stream declares UTF-8, but the input is UTF-16"])
        .hint("`iconv -f UTF-16 -t UTF-8` converts it"))
}

/// The parameter `charset`, in lower case.
pub(crate) fn of(content_type: &str) -> Option<String> {
    let content_type = content_type.to_ascii_lowercase();
    let mut parameters = content_type.split(';').map(str::trim);
    let charset = parameters.find_map(|parameter| parameter.strip_prefix("charset="))?;
    Some(charset.trim_matches('"').to_owned())
}

pub(crate) fn is_utf8(charset: &str) -> bool {
    matches!(charset, "utf-8" | "utf8")
}
