//! `headwater bench`: runs a benchmark of `headwater-load-generator` and prints its results.

pub(crate) use headwater_load_generator::Args;
use tokio::sync::watch;

use crate::failure::{Exit, Failure, Outcome};
use crate::interrupt;
use crate::output::screen::{Screen, say};

pub(crate) fn run(args: Args, screen: Screen) -> Outcome {
    let (interrupt, interrupted) = watch::channel(false);
    interrupt::on_signal(move || {
        say("interrupted: results so far");
        interrupt.send_replace(true);
    })?;
    let json = args.json();
    let (report, clean_up) = headwater_load_generator::run(args, interrupted).map_err(failed)?;
    screen.record(report.fields(), json)?;
    clean_up.map_err(failed)?;
    interrupt::check()
}

fn failed(failure: headwater_load_generator::Failure) -> Failure {
    let exit = match failure.exit {
        headwater_load_generator::Exit::Failed => Exit::Failed,
        headwater_load_generator::Exit::Usage => Exit::Usage,
        headwater_load_generator::Exit::NotFound => Exit::NotFound,
        headwater_load_generator::Exit::Conflict => Exit::Conflict,
        headwater_load_generator::Exit::Auth => Exit::Auth,
        headwater_load_generator::Exit::Unavailable => Exit::Unavailable,
    };
    let reported = Failure::new(exit, failure.what).causes(failure.causes);
    failure.hint.into_iter().fold(reported, Failure::hint)
}
