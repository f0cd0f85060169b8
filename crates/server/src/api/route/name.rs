//! The names of the routes.

/// Rows with the same handler share a name. Metrics and logs show it in snake case, so renaming a
/// variant breaks users' queries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "snake_case")]
pub(crate) enum RouteName {
    // table/streams.rs
    Append,
    Read,
    Head,
    Create,
    Delete,
    AppendBatch,
    Download,
    Bootstrap,
    Redirect,
    Publish,
    GetSnapshot,
    DeleteSnapshot,
    Retain,
    SetRule,
    GetAttributes,
    SetAttributes,
    MergeAttributes,
    Info,
    Forks,
    Producers,
    Boundary,
    Redact,

    // table/multi.rs
    MultiAppend,
    MultiRead,

    // table/buckets.rs
    Changes,
    SetDefaultRule,
    List,
    ShowBucket,
    CreateBucket,
    DeleteBucket,
    ListBuckets,
    ListBase,

    // table/subscriptions.rs
    ListSubscriptions,
    CreateSubscription,
    ShowSubscription,
    UpdateSubscription,
    Seek,
    DeleteSubscription,
    Link,
    Unlink,
    Claim,
    ClaimPools,
    Ack,
    Callback,
    Release,
    Jwks,
    RotateWebhookKey,

    // table/limits.rs
    ShowLimits,
    SetLimits,
    UpdateLimits,
    ResetLimits,
    ShowUsage,

    // table/restore.rs
    RestoreStream,
    RestoreMessages,
    RestoreAppends,
    RestoreSnapshot,

    // table/split.rs
    SplitStatus,
    Split,
    CancelSplit,
    PlanSplit,
    // table/server.rs
    Version,
    Alive,
    Ready,
    Openapi,
    Metrics,
    Stats,
    Store,
    PurgeStatus,
    Purge,
    PurgeForks,
    Me,
    Top,
    Refusals,
    AuditLog,
    SignLink,
    ListKeys,
    CreateKey,
    RevokeKey,
    StaticFile,
    Console,
}
