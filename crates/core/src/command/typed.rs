//! Commands that name the type of their receipt, so that a caller need not match on [`Receipt`].

use std::marker::PhantomData;

use super::{AppendReceipt, Command, CreateReceipt, PublishReceipt, Receipt};
use crate::ids::{BucketId, Incarnation, NodeTime, Offset, StreamName};
use crate::retention_rule::RetentionRule;
use crate::stream::append::Append;
use crate::stream::condition::Conditions;
use crate::stream::create::Create;
use crate::stream::redact::Redact;
use crate::stream::retention::Retain;
use crate::stream::snapshot::Publish;

/// What can be submitted: a [`Command`], or a [`TypedCommand`].
pub trait AsCommand {
    /// The answer if it is accepted.
    type Receipt: FromReceipt;
    /// The command.
    fn as_command(&self) -> &Command;
}

/// The content of some variants of [`Receipt`].
pub trait FromReceipt: Sized + Send {
    /// `None` for another variant.
    fn from_receipt(receipt: Receipt) -> Option<Self>;
}

/// A command that is answered with an `R`.
#[derive(Debug, Clone)]
pub struct TypedCommand<R>(Command, PhantomData<R>);

impl<R> TypedCommand<R> {
    /// See [`Command::only_if`].
    #[must_use]
    pub fn only_if(self, conditions: Conditions) -> Self {
        Self(self.0.only_if(conditions), PhantomData)
    }

    /// The command, for a caller that sends it to another node.
    pub fn into_command(self) -> Command {
        self.0
    }
}

impl<R: FromReceipt> AsCommand for TypedCommand<R> {
    type Receipt = R;
    fn as_command(&self) -> &Command {
        &self.0
    }
}

impl AsCommand for Command {
    type Receipt = Receipt;
    fn as_command(&self) -> &Self {
        self
    }
}

impl FromReceipt for Receipt {
    fn from_receipt(receipt: Receipt) -> Option<Self> {
        Some(receipt)
    }
}

/// Each row has a constructor, the type of the receipt, the command, and its variant of `Receipt`.
macro_rules! typed_commands {
    ($($name:ident($($arg:ident: $type:ty),*) -> $receipt:ty = $command:expr,
       $variant:pat => $content:ident;)*) => {$(
        impl TypedCommand<$receipt> {
            #[doc = concat!("`", stringify!($command), "`")]
            pub fn $name($($arg: $type),*) -> Self {
                Self($command, PhantomData)
            }
        }

        impl FromReceipt for $receipt {
            #[inline]
            fn from_receipt(receipt: Receipt) -> Option<Self> {
                if let $variant = receipt { Some($content) } else { None }
            }
        }
    )*};
}

typed_commands! {
    append(append: Append) -> AppendReceipt = Command::Append(append), Receipt::Appended(it) => it;
    create(create: Create) -> CreateReceipt = Command::Create(Box::new(create)),
        Receipt::Created(it) => it;
    publish(publish: Publish) -> PublishReceipt = Command::Publish(publish),
        Receipt::Published(it) => it;
    retain(retain: Retain) -> Offset = Command::Retain(retain),
        Receipt::Retained { retained } => retained;
    redact(redact: Redact) -> Vec<(StreamName, Incarnation)> = Command::Redact(Box::new(redact)),
        Receipt::Redacted(it) => it;
    create_bucket(id: BucketId, rule: Option<RetentionRule>) -> NodeTime =
        Command::CreateBucket(id, rule), Receipt::BucketCreated { at } => at;
}

/// The receipt of one append of a multi-stream append.
#[derive(Debug, Clone, PartialEq)]
pub enum MultiReceipt {
    /// The stream existed.
    Appended(AppendReceipt),
    /// The append has created the stream, or repeats the one that did.
    Created(CreateReceipt),
}

impl FromReceipt for MultiReceipt {
    fn from_receipt(receipt: Receipt) -> Option<Self> {
        match receipt {
            Receipt::Appended(it) => Some(Self::Appended(it)),
            other => CreateReceipt::from_receipt(other).map(Self::Created),
        }
    }
}
