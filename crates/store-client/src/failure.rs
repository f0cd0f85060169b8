//! Classifies failed requests, and words their messages.

use std::fmt::Display;

use crate::request::Request;
use crate::response::{Api, Response};
use crate::store::{Error, ErrorKind};

const MESSAGE_CHARS_MAX: usize = 400;

const THROTTLED: &str = "the service limits the rate of requests";
const PROXY: &str = "check the endpoint and any proxy before it";
const ENCRYPTION: &str = "check AWS_SERVER_SIDE_ENCRYPTION, AWS_SSE_KMS_KEY_ID and the key";
const NO_CONDITIONS: &str = "the store seems to have no conditional writes (If-None-Match)";
pub(crate) const NO_COPIES: &str = "the store, or a proxy before it, cannot copy objects";
const S3_COPY_PERMISSIONS: &str = "s3:GetObject on the source and s3:PutObject on the target, and \
                                   for tagged objects s3:GetObjectTagging and s3:PutObjectTagging";
const TOO_LARGE: &str = "raise the size limit of the store or proxy, such as client_max_body_size";

/// A failed request. For some calls it is a regular result.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The bucket exists, and the key does not.
    NoSuchKey(Error),
    /// The key exists, or another request is writing it.
    Conflict(Error),
    /// The store is still copying to the key.
    Pending(Error),
    Other(Error),
}

impl Failure {
    /// Only the status, the code and the region reach the message: error bodies can repeat
    /// credentials.
    pub(crate) fn of_response(request: Request, response: &Response<'_>) -> Self {
        let (status, code) = (response.status.as_u16(), response.code(request));
        let (kind, advice) = match code {
            Some(code) => with_code(request, response, code),
            None => without_code(request, response),
        };
        let name = code.or(response.status.canonical_reason()).unwrap_or("");
        let error = error(kind, format!("status {status} {name}: {advice}"));
        match (status, code) {
            _ if request == Request::Credentials => Self::Other(error),
            (404, Some("NoSuchKey" | "BlobNotFound")) => Self::NoSuchKey(error),
            (409, Some("PendingCopyOperation")) => Self::Pending(error),
            (409 | 412, Some(code)) if is_conflict(code) => Self::Conflict(error),
            (304 | 412, None) if response.api().is_some() && response.is_empty() => {
                Self::Conflict(error)
            }
            _ => Self::Other(error),
        }
    }

    /// A response with a status of 2xx that does not answer the request.
    pub(crate) fn of_foreign(response: &Response<'_>, defect: &str) -> Self {
        transient(format!("status {}, but {defect}: {PROXY}", response.status.as_u16())).into()
    }

    /// Why a response with a status of 2xx does not show a complete copy. S3 sends its status
    /// before it copies, and Azure may copy after its response.
    pub(crate) fn of_copy(request: Request, response: &Response<'_>) -> Option<Self> {
        let status = response.status.as_u16();
        Some(match response.copy_status() {
            Some("success") => return None,
            Some("pending") => Self::Pending(transient("the copy is still pending")),
            Some(_) => transient("the copy has failed or was aborted").into(),
            None if request == Request::CopyStatus => Self::of_foreign(response, "it has no copy"),
            None if response.code(request).is_some() => Self::of_response(request, response),
            None if response.is_copy_result() => return None,
            None if response.is_put_result() => {
                let message = format!("status {status}, but an empty object: {NO_COPIES}");
                error(ErrorKind::Unsupported, message).into()
            }
            None => Self::of_foreign(response, "the response is not the result of a copy"),
        })
    }

    /// Puts `context` before the message.
    pub(crate) fn within(mut self, context: &str) -> Self {
        let (Self::NoSuchKey(inner)
        | Self::Conflict(inner)
        | Self::Pending(inner)
        | Self::Other(inner)) = &mut self;
        *inner = error(inner.kind, format!("{context}: {inner}"));
        self
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let (Failure::NoSuchKey(error)
        | Failure::Conflict(error)
        | Failure::Pending(error)
        | Failure::Other(error)) = failure;
        error
    }
}

/// The errors of S3, Azure, Google Cloud Storage and compatible stores. The first match counts.
/// An error is transient if it can pass without a change of the server's settings.
#[rustfmt::skip]
fn with_code(request: Request, response: &Response<'_>, code: &str) -> (ErrorKind, String) {
    use ErrorKind::{Refused, Transient, Unsupported};
    let is_create = matches!(request, Request::Create(_));
    let mentions = |phrases| response.mentions(phrases);
    let is_kms = ["KMS.", "CloudKms", "KeyVault"].iter().any(|it| code.starts_with(it));
    let (kind, advice) = match (response.status.as_u16(), code) {
        // Load and outages
        (429, _) | (_, "SlowDown" | "SlowDownRead" | "SlowDownWrite" | "ServerBusy"
            | "TooManyRequests" | "RequestLimitExceeded")
            => (Transient, THROTTLED),
        _ if code.contains("Throttl")
            => (Transient, THROTTLED),
        (507, _) | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded")
            => (Transient, "the store is full, or a quota is used up"),
        (403, _) if mentions(&["cap exceeded"])
            => (Transient, "a spending cap of the account is reached"),
        (200 | 408 | 499 | 500 | 502.., _) | (_, "RequestTimeout" | "IDPCommunicationError"
            | "KMS.KMSInternalException" | "KMS.DependencyTimeoutException"
            | "KMS.KeyUnavailableException" | "AccountBeingCreated" | "temporarily_unavailable")
            => (Transient, "the service is busy or unavailable"),
        (307, _)
            => (Transient, "a new store is not yet known in all regions: check AWS_REGION"),

        // Damage on the way
        (_, "BadDigest" | "XAmzContentSHA256Mismatch" | "XAmzContentChecksumMismatch"
            | "Md5Mismatch" | "Crc64Mismatch" | "CrcMismatch" | "IncompleteBody"
            | "ClientDisconnect")
            => (Transient, "the body was damaged on its way: check the network and any proxy"),

        // Time
        (_, "RequestTimeTooSkewed" | "RequestExpired" | "ExpiredRequest")
            => (Transient, "check the clock of this machine"),
        (_, "AuthenticationFailed") if mentions(&["date header", "time frame"])
            => (Transient, "check the clock of this machine, and the expiry of a SAS token"),
        (_, "ExpiredToken" | "ExpiredTokenException" | "TokenRefreshRequired")
            => (Transient, "the credentials have expired: renew them, and check the clock"),

        // Other requests for the same key
        _ if is_conflict(code) || matches!(code,
            "OperationAborted" | "ConcurrentModification" | "PendingCopyOperation")
            => (Transient, "the request conflicts with another one"),

        // The address
        (_, "NoSuchBucket")
            => (Refused, "create the store at its provider, or check its name and the endpoint"),
        (_, "ContainerNotFound" | "ContainerBeingDeleted")
            => (Refused, "create the container, or check its name"),
        (_, "NoSuchKey" | "BlobNotFound")
            => (Transient, "check the endpoint and AWS_VIRTUAL_HOSTED_STYLE_REQUEST"),
        _ if mentions(&["virtual host", "virtual-host"]) || matches!(code,
            "SecondLevelDomainForbidden" | "PathStyleDomainForbidden" | "VirtualHostDomainRequired")
            => (Refused, "set AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true, and use the store's host"),
        (300..400, _) | (_, "AuthorizationHeaderMalformed" | "InvalidRegion" | "InvalidRegionName"
            | "IllegalLocationConstraintException")
            => return (Refused, region_advice(response)),

        // Sizes
        (413, _) | (_, "EntityTooLarge" | "MaxMessageLengthExceeded")
            => (Refused, TOO_LARGE),
        (411, _)
            => (Refused, "a proxy must pass the Content-Length header on"),
        (416, _)
            => (Refused, "the range starts after the end of the object"),

        // The rules of the bucket
        (403, _) if mentions(&["(sse-c)", "customer provided keys", "customer-provided keys"])
            => (Refused, "the store blocks SSE-C, as new S3 buckets do: set its \
                          BlockedEncryptionTypes to NONE, or use AWS_SSE_KMS_KEY_ID in place of \
                          AWS_SSE_CUSTOMER_KEY_BASE64"),
        (403, _) if mentions(&["kms:"])
            => (Refused, "allow kms:GenerateDataKey and kms:Decrypt for the store's key"),
        (400 | 403 | 409 | 501, _) if is_kms
            => (Refused, "check that the store's encryption key is enabled, and allow \
                          kms:GenerateDataKey and kms:Decrypt or their like"),
        (400 | 501, _) if mentions(&["encryption", "kms"])
            => (Refused, ENCRYPTION),
        (_, "BlobImmutableDueToPolicy" | "BlobImmutableDueToLegalHold" | "RetentionPolicyNotMet"
            | "ObjectUnderActiveHold" | "ObjectLockedByBucketPolicy")
            => (Refused, "a retention rule forbids replacing and deleting objects: remove it"),
        (400, _) if code == "MissingContentMD5" || mentions(&["object lock", "content-md5"])
            => (Refused, "Object Lock needs a checksum: set AWS_CHECKSUM_ALGORITHM=sha256"),
        (_, "InvalidObjectState" | "BlobArchived" | "BlobBeingRehydrated")
            => (Refused, "the object is archived: restore it, and remove the lifecycle rule"),

        // Credentials and permissions
        (_, "AccessDenied" | "AuthorizationPermissionMismatch" | "InsufficientAccountPermissions")
            if request != Request::Credentials
            => return (Refused, permission_advice(request, response.api())),
        (_, "SignatureDoesNotMatch")
            => (Refused, "check the secret key, and that no proxy changes the host or the path"),
        (_, "AuthorizationFailure" | "AuthorizationSourceIPMismatch")
            => (Refused, "check the credentials, and the network rules of the storage account"),
        (401 | 403, _) | (_, "InvalidToken" | "InvalidIdentityToken" | "InvalidSecurity")
            => (Refused, "check the credentials and their permissions"),
        _ if request == Request::Credentials
            => (Refused, "check the settings of the role or identity"),

        // Missing features
        (405 | 501, _) | (_, "NotImplemented" | "UnsupportedHeader" | "InvalidArgument"
            | "InvalidRequest" | "ConditionHeadersNotSupported") if is_create
            => (Unsupported, NO_CONDITIONS),
        (400, _) if is_create && mentions(&["if-none-match", "conditional"])
            => (Unsupported, NO_CONDITIONS),
        (405 | 501, _) | (_, "NotImplemented" | "UnsupportedHeader") if request == Request::Copy
            => (Unsupported, NO_COPIES),
        (405 | 501, _) | (_, "NotImplemented" | "UnsupportedHeader")
            => (Unsupported, "the store does not implement this request"),

        _ => (Refused, "check the endpoint and the settings"),
    };
    (kind, advice.to_owned())
}

/// A response without a code can come from a proxy whose store is away, and proves little.
fn without_code(request: Request, response: &Response<'_>) -> (ErrorKind, String) {
    use ErrorKind::{Refused, Transient, Unsupported};
    let (kind, advice) = match response.status.as_u16() {
        301 | 400 if response.region().is_some() => return (Refused, region_advice(response)),
        405 | 501 if matches!(request, Request::Create(_)) => (Unsupported, NO_CONDITIONS),
        405 | 501 if request == Request::Copy => (Unsupported, NO_COPIES),
        411 => (Refused, "a proxy must pass the Content-Length header on"),
        413 => (Refused, TOO_LARGE),
        429 => (Transient, THROTTLED),
        408 | 499.. => (Transient, "the service is busy or unavailable"),
        401 | 403 | 407 => (Transient, "check the credentials, the endpoint and any proxy"),
        _ => (Transient, PROXY),
    };
    (kind, advice.to_owned())
}

fn is_conflict(code: &str) -> bool {
    ["PreconditionFailed", "ConditionalRequestConflict", "BlobAlreadyExists", "ConditionNotMet"]
        .contains(&code)
}

fn region_advice(response: &Response<'_>) -> String {
    match response.region() {
        Some(region) => format!("set AWS_REGION={region}, and check the endpoint"),
        None => "check AWS_REGION, the endpoint and AWS_VIRTUAL_HOSTED_STYLE_REQUEST".to_owned(),
    }
}

fn permission_advice(request: Request, api: Option<Api>) -> String {
    let [s3, azure, google] = match request {
        Request::Put(_) | Request::Create(_) => [
            "s3:PutObject; an S3 bucket policy may also demand AWS_SERVER_SIDE_ENCRYPTION",
            "blobs/write",
            "storage.objects.create and storage.objects.delete",
        ],
        Request::Copy => [
            S3_COPY_PERMISSIONS,
            "blobs/read on the source and blobs/write on the target",
            "storage.objects.get on the source, and create and delete on the target",
        ],
        Request::Delete => ["s3:DeleteObject", "blobs/delete", "storage.objects.delete"],
        Request::List => ["s3:ListBucket", "blobs/read and listing", "storage.objects.list"],
        _ => [
            "s3:GetObject, and s3:ListBucket for missing keys",
            "blobs/read",
            "storage.objects.get",
        ],
    };
    match api {
        Some(Api::Azure) => format!("allow {azure}, as in the role Storage Blob Data Contributor"),
        Some(Api::Google) => format!("allow {google}"),
        Some(Api::S3) | None => format!("allow {s3}"),
    }
}

impl Error {
    /// Whether the store has refused the request because of a rate limit.
    pub fn is_throttling(&self) -> bool {
        is_throttling(self)
    }

    /// Whether S3 has denied a copy. That needs more permissions than a download and an upload.
    pub fn is_denied_copy(&self) -> bool {
        self.message.ends_with(S3_COPY_PERMISSIONS)
    }
}

pub(crate) fn is_throttling(error: &Error) -> bool {
    error.message.ends_with(THROTTLED)
}

/// An error whose message is one short line.
pub(crate) fn error(kind: ErrorKind, message: impl Display) -> Error {
    let line = message.to_string().replace(char::is_control, " ");
    Error { kind, message: line.chars().take(MESSAGE_CHARS_MAX).collect() }
}

pub(crate) fn refused(message: impl Display) -> Error {
    error(ErrorKind::Refused, message)
}

pub(crate) fn transient(message: impl Display) -> Error {
    error(ErrorKind::Transient, message)
}
