//! Errors of benchmarks: message, causes and hint.

use std::error::Error;

/// The result of a step without a value.
pub type Outcome = Result<(), Failure>;

/// The class of a failure, which determines the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// None of the other classes.
    Failed,
    /// The arguments cannot be used.
    Usage,
    /// The server has no such bucket or stream.
    NotFound,
    /// A stream is in another state than the request needs.
    Conflict,
    /// The credential is missing or not allowed.
    Auth,
    /// The server is unreachable or overloaded.
    Unavailable,
}

/// Why a benchmark ended early.
#[derive(Debug)]
pub struct Failure {
    /// Its class.
    pub exit: Exit,
    /// What failed.
    pub what: String,
    /// Why, from the outermost cause to the innermost.
    pub causes: Vec<String>,
    /// What the user can change.
    pub hint: Option<String>,
}

impl Failure {
    pub(crate) fn new(exit: Exit, what: impl Into<String>) -> Self {
        Self { exit, what: what.into(), causes: Vec::new(), hint: None }
    }

    /// `what` failed because of `cause` and its sources.
    pub(crate) fn because(exit: Exit, what: impl Into<String>, cause: &dyn Error) -> Self {
        let chain = std::iter::successors(Some(cause), |&error| error.source());
        Self { causes: chain.map(ToString::to_string).collect(), ..Self::new(exit, what) }
    }

    pub(crate) fn hint(self, hint: impl Into<Option<String>>) -> Self {
        Self { hint: hint.into(), ..self }
    }
}
