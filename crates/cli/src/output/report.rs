//! Prints failures on stderr.

use std::process::ExitCode;

use crate::failure::Failure;

use crate::output::screen::{Paint, Screen, say};

impl Failure {
    /// Prints the failure on stderr. Returns the exit code.
    pub(crate) fn report(&self, screen: Screen) -> ExitCode {
        let report = match self {
            Self::BrokenPipe => return ExitCode::SUCCESS,
            Self::Interrupted(code) => return ExitCode::from(*code),
            Self::Reported(report) => report,
        };
        screen.say_labelled(Paint::Error, "error:", &report.what);
        for cause in &report.causes {
            screen.say_labelled(Paint::Error, "caused by:", cause);
        }
        if let Some(hint) = &report.hint {
            say("");
            screen.say_labelled(Paint::Hint, "hint:", hint);
        }
        ExitCode::from(report.exit.code())
    }
}
