//! The settings of which a server uses less than their value.

use headwater_server::MemoryPlan;
use headwater_server::config::Config;

use crate::units::SizeArg;

/// A setting of which a server uses less than its value.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Lowered {
    pub(crate) key: &'static str,
    /// In the format of the flag.
    pub(crate) in_force: String,
    /// The end of a sentence: `to fit --memory`.
    pub(crate) reason: &'static str,
}

/// What a server with `config` would lower on this machine.
pub(crate) fn lowered(config: &Config) -> Vec<Lowered> {
    let plan = MemoryPlan::of_this_process(config);
    let to_fit_limit = if plan.limit.is_some() && plan.limit == config.memory_limit {
        "to fit --memory"
    } else {
        "to fit the memory limit of the container or machine"
    };
    let log_file_bytes = plan.log_file_bytes.min(config.store.log_file_bytes_max());
    let log_file_reason =
        if log_file_bytes < plan.log_file_bytes { "because of --durable-in" } else { to_fit_limit };

    let sizes = [
        ("max-append-size", config.append_bytes_max, plan.body_bytes, "to fit --max-body-memory"),
        ("max-body-memory", config.body_bytes_in_flight_max, plan.body_bytes, to_fit_limit),
        ("max-answer-memory", config.answer_bytes_in_flight_max, plan.response_bytes, to_fit_limit),
        ("log-file-size", config.log_file_bytes, log_file_bytes, log_file_reason),
    ];
    let mut lowered = Vec::new();
    for (key, value, in_force, reason) in sizes {
        if in_force < value {
            lowered.push(Lowered { key, in_force: SizeArg(in_force).to_string(), reason });
        }
    }
    if plan.encoders < config.encoders_max {
        let in_force = plan.encoders.to_string();
        lowered.push(Lowered { key: "max-encoders", in_force, reason: to_fit_limit });
    }
    lowered
}
