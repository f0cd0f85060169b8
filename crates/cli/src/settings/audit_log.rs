//! Settings of the audit log.

use std::path::PathBuf;

use headwater_server::config::AuditLogSettings;

use super::DEFAULTS;
use crate::units::{DurationArg, SizeArg};

const AUDIT_LOG: &str = "Audit log";

/// Retention of the audit log, and its copy in a file.
#[derive(Debug, clap::Args)]
pub(super) struct AuditLogArgs {
    /// Also append the records to this file, including stream names. `-` is stderr. Purges do not
    /// erase anything from this file.
    #[arg(long, env = "HEADWATER_AUDIT_LOG", value_name = "FILE", help_heading = AUDIT_LOG)]
    audit_log: Option<PathBuf>,

    /// Discard records that are older than this.
    #[arg(
        long, env = "HEADWATER_AUDIT_LOG_RETENTION", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.audit_log.retention), help_heading = AUDIT_LOG
    )]
    audit_log_retention: DurationArg,

    /// Maximum total size of the records of changes. Records of refusals may take an additional
    /// quarter of this size.
    #[arg(
        long, env = "HEADWATER_MAX_AUDIT_LOG_SIZE", value_name = "SIZE",
        default_value_t = SizeArg(DEFAULTS.audit_log.bytes_max), help_heading = AUDIT_LOG
    )]
    max_audit_log_size: SizeArg,
}

impl AuditLogArgs {
    pub(super) fn into_settings(self) -> AuditLogSettings {
        AuditLogSettings {
            file: self.audit_log,
            retention: self.audit_log_retention.0,
            bytes_max: self.max_audit_log_size.0,
        }
    }
}
