//! `headwater bench`: runs a benchmark of `headwater-bench` and prints its results.

pub(crate) use headwater_bench::Args;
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
    let (report, clean_up) = headwater_bench::run(args, interrupted).map_err(failed)?;
    screen.record(report.fields(), json)?;
    clean_up.map_err(failed)?;
    interrupt::check()
}

fn failed(failure: headwater_bench::Failure) -> Failure {
    let exit = match failure.exit {
        headwater_bench::Exit::Failed => Exit::Failed,
        headwater_bench::Exit::Usage => Exit::Usage,
        headwater_bench::Exit::NotFound => Exit::NotFound,
        headwater_bench::Exit::Conflict => Exit::Conflict,
        headwater_bench::Exit::Auth => Exit::Auth,
        headwater_bench::Exit::Unavailable => Exit::Unavailable,
    };
    let reported = Failure::new(exit, failure.what).causes(failure.causes);
    failure.hint.into_iter().fold(reported, Failure::hint)
}
