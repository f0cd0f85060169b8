//! Reads the facts in a response, and tells a store's response from a proxy's page.

use std::borrow::Cow;

use http::header::{ACCEPT_RANGES, CONTENT_TYPE, ETAG, LAST_MODIFIED};
use http::{HeaderMap, StatusCode};

use crate::request::Request;
use crate::store::Deletion;
use crate::url::is_name;

const NAME_BYTES_MAX: usize = 64;
/// How much of a body is searched for an error or for the root of a listing.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// The API whose headers a response has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Api {
    S3,
    Azure,
    Google,
}

pub(crate) struct Response<'a> {
    pub(crate) status: StatusCode,
    headers: &'a HeaderMap,
    text: Cow<'a, str>,
}

impl<'a> Response<'a> {
    pub(crate) fn new(status: StatusCode, headers: &'a HeaderMap, body: &'a [u8]) -> Self {
        let text = String::from_utf8_lossy(&body[..body.len().min(TEXT_BYTES_MAX)]);
        Self { status, headers, text }
    }

    /// `None` for a proxy's page, but also for some responses of compatible stores.
    pub(crate) fn api(&self) -> Option<Api> {
        let prefixes = [
            ("x-ms-", Api::Azure),
            ("x-goog-", Api::Google),
            ("x-guploader-", Api::Google),
            ("x-amz-", Api::S3),
            ("x-amzn-requestid", Api::S3),
        ];
        let has = |prefix| self.headers.keys().any(|name| name.as_str().starts_with(prefix));
        prefixes.into_iter().find_map(|(prefix, api)| has(prefix).then_some(api))
    }

    /// The error code of a store, or of a service that issues OAuth tokens.
    pub(crate) fn code(&self, request: Request) -> Option<&str> {
        let in_xml = || self.element("Code").filter(|_| self.text.contains("<Error"));
        let in_json = || {
            let value = self.text.split_once("\"error\"")?.1.trim_start_matches([' ', ':']);
            value.strip_prefix('"')?.split('"').next().filter(|_| request == Request::Credentials)
        };
        self.header("x-ms-error-code").or_else(in_xml).or_else(in_json).filter(|it| is_short(it))
    }

    /// The region of the bucket.
    pub(crate) fn region(&self) -> Option<&str> {
        let region = self.header("x-amz-bucket-region").or_else(|| self.element("Region"));
        region.filter(|region| is_short(region))
    }

    /// Whether the store's explanation has one of these phrases in lower case.
    pub(crate) fn mentions(&self, phrases: &[&str]) -> bool {
        let parts = ["Message", "Details", "ArgumentName", "AuthenticationErrorDetail"];
        let mut texts = parts.iter().filter_map(|name| self.element(name)).map(str::to_lowercase);
        texts.any(|text| phrases.iter().any(|phrase| text.contains(phrase)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.text.trim().is_empty()
    }

    /// Why a response with a status of 2xx is not the store's answer to `request`. Copies
    /// have their own check.
    pub(crate) fn defect(&self, request: Request) -> Option<&'static str> {
        use Request::{Copy, CopyStatus, Create, Credentials, Delete, Get, List, Put, RangedGet};
        let (status, has_etag) = (self.status.as_u16(), self.headers.contains_key(ETAG));
        // Google labels empty responses as HTML, and SeaweedFS guesses the types of objects.
        let is_anonymous = self.api().is_none();
        let media_type = self.header(CONTENT_TYPE.as_str()).unwrap_or("").to_ascii_lowercase();
        let is_page = is_anonymous && (media_type.contains("html") || media_type.contains("json"));
        let is_file = is_anonymous
            && [LAST_MODIFIED, ACCEPT_RANGES].iter().all(|it| self.headers.contains_key(it));
        Some(match request {
            Credentials | Copy | CopyStatus => return None,
            List if self.is_listing() => return None,
            List => "the response is not a listing",
            _ if is_page && status != 204 => "the response is a web page",
            Put(_) | Create(_) | Delete if !self.is_empty() => "the response has a body",
            Put(_) | Create(_) | Delete if is_file => "the response is a static file",
            Put(_) | Create(_) if !has_etag => "the response has no ETag",
            Delete if status != 204 && is_anonymous => "the response has no headers of a store",
            Get | RangedGet { .. } if !has_etag && (is_anonymous || self.root() == "Error") => {
                "the response has no ETag"
            }
            Get if status != 200 => "the response is not the whole object",
            // HTTP allows 200 with the whole object. If that exceeds the range, it is not read.
            RangedGet { start: 0, .. } if status == 200 && !self.text.is_empty() => return None,
            RangedGet { .. } if status != 206 => "the response is not the range",
            _ => return None,
        })
    }

    /// What the response to a DELETE shows of the object.
    pub(crate) fn deletion(&self) -> Deletion {
        let says = |name, value| self.header(name).is_some_and(|it| it.eq_ignore_ascii_case(value));
        if says("x-amz-delete-marker", "true") {
            Deletion::Versioned
        } else if says("x-ms-delete-type-permanent", "false") {
            Deletion::Soft
        } else if self.api() == Some(Api::Google) {
            Deletion::MaybeSoft
        } else {
            Deletion::Final
        }
    }

    /// What Azure says about the last copy to an object.
    pub(crate) fn copy_status(&self) -> Option<&str> {
        self.header("x-ms-copy-status")
    }

    /// Whether this is the whole response to a complete copy. Google's needs no body.
    pub(crate) fn is_copy_result(&self) -> bool {
        (self.root().starts_with("CopyObject") && self.text.contains("</CopyObject"))
            || (self.api() == Some(Api::Google) && self.is_put_result())
    }

    pub(crate) fn is_put_result(&self) -> bool {
        self.is_empty() && self.headers.contains_key(ETAG)
    }

    fn is_listing(&self) -> bool {
        let root = self.root();
        ["ListBucket", "ListObjects", "EnumerationResults"].iter().any(|it| root.starts_with(it))
    }

    /// The name of the first element.
    fn root(&self) -> &str {
        let tag = self.text.split('<').skip(1).find(|tag| !tag.starts_with(['?', '!']));
        tag.and_then(|tag| tag.split(|it: char| !it.is_ascii_alphanumeric()).next()).unwrap_or("")
    }

    fn element(&self, name: &str) -> Option<&str> {
        Some(self.text.split_once(&format!("<{name}>"))?.1.split_once(&format!("</{name}>"))?.0)
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// Whether text from a response is fit for a message.
fn is_short(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX && is_name(name)
}
