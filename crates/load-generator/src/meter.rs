//! Resource usage of processes, from `/proc`. If client and server share a machine, the server's
//! CPU time per operation is more precise than the throughput.

use std::fs;
use std::time::Duration;

use tokio::time::Instant;

use crate::failure::{Exit, Failure};
use crate::platform;
use crate::report::{Report, per, per_second};

/// Resource usage of one process so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Usage {
    /// CPU time on all cores in user and kernel mode. The kernel reports hundredths of a second.
    pub(crate) cpu: Duration,
    pub(crate) resident_bytes: u64,
    /// The resident memory that no file backs, so without the program itself.
    pub(crate) anonymous_bytes: u64,
    /// Bytes written to the disk, or queued for it.
    pub(crate) written_bytes: u64,
}

/// Measures the usage of the server and this process since its start.
#[derive(Debug)]
pub(crate) struct Meter {
    /// The processes of the server and of its proxy, and their usage at the start.
    server: Option<(Vec<u32>, Usage)>,
    client: Option<Usage>,
    since: Instant,
}

/// The kernel's unit of CPU time, which is the same on all common Linux systems.
const TICK: Duration = Duration::from_millis(10);

impl Usage {
    /// Reads the usage of process `pid`, or of this one (`self`). `None` if there is no such
    /// process, or no `/proc`.
    pub(crate) fn of(pid: &str) -> Option<Self> {
        let dir = platform::proc_dir(pid)?;
        let read = |file: &str| fs::read_to_string(dir.join(file)).ok();
        let status = read("status")?;
        Some(Self {
            cpu: cpu(&read("stat")?)?,
            resident_bytes: number_behind(&status, "VmRSS:")? * 1024,
            anonymous_bytes: number_behind(&status, "RssAnon:").unwrap_or(0) * 1024,
            // This is not readable for processes of other users.
            written_bytes: read("io")
                .and_then(|io| number_behind(&io, "write_bytes:"))
                .unwrap_or(0),
        })
    }

    /// The usage of these processes together.
    fn of_all(pids: &[u32]) -> Result<Self, Failure> {
        pids.iter().try_fold(Self::default(), |sum, pid| {
            let usage = server_usage(*pid)?;
            Ok(Self {
                cpu: sum.cpu + usage.cpu,
                resident_bytes: sum.resident_bytes + usage.resident_bytes,
                anonymous_bytes: sum.anonymous_bytes + usage.anonymous_bytes,
                written_bytes: sum.written_bytes + usage.written_bytes,
            })
        })
    }

    pub(crate) fn add_memory_to(self, report: &mut Report) {
        report.number("server_rss_mb", Some(self.resident_bytes as f64 / 1e6), 1);
        report.number("server_anonymous_mb", Some(self.anonymous_bytes as f64 / 1e6), 1);
    }
}

impl Meter {
    /// Starts the measurement. `pids` are the processes that count as the server.
    pub(crate) fn start(pids: Vec<u32>) -> Result<Self, Failure> {
        let usage = Usage::of_all(&pids)?;
        let server = (!pids.is_empty()).then_some((pids, usage));
        Ok(Self { server, client: Usage::of("self"), since: Instant::now() })
    }

    /// Reports the usage per operation since the start. `appended` is the number of bytes that the
    /// server had to store.
    pub(crate) fn report(&self, operations: u64, appended: u64) -> Report {
        let (mut report, elapsed) = (Report::default(), self.since.elapsed());
        if let Some((pids, before)) = &self.server
            && let Ok(after) = Usage::of_all(pids)
        {
            let cpu = after.cpu.saturating_sub(before.cpu).as_secs_f64();
            report.number("server_cpu_us_per_op", per(cpu * 1e6, operations), 2);
            report.number("server_cores", per_second(cpu, elapsed), 2);
            after.add_memory_to(&mut report);
            let written = after.written_bytes.saturating_sub(before.written_bytes);
            report.number("server_written_mb", Some(written as f64 / 1e6), 1);
            report.number("server_written_per_byte", per(written as f64, appended), 3);
        }
        if let (Some(before), Some(after)) = (self.client, Usage::of("self")) {
            let cpu = after.cpu.saturating_sub(before.cpu).as_secs_f64();
            report.number("client_cores", per_second(cpu, elapsed), 2);
        }
        report
    }
}

/// The server's usage, or why it cannot be read.
pub(crate) fn server_usage(pid: u32) -> Result<Usage, Failure> {
    Usage::of(&pid.to_string()).ok_or_else(|| {
        let hint = "set --pid to the process ID of a server on Linux, or omit it".to_owned();
        Failure::new(Exit::Usage, format!("cannot read /proc/{pid}")).hint(hint)
    })
}

/// The number of open files of a process, or 0 if it is of another user. It is no part of
/// [`Usage`], which is read under load: with thousands of connections, the listing stops the client
/// for 10 ms or more, and the requests of that time would decide the 99th percentile.
pub(crate) fn descriptors(pid: u32) -> u64 {
    let folder = platform::proc_dir(&pid.to_string()).map(|dir| fs::read_dir(dir.join("fd")));
    folder.and_then(Result::ok).map_or(0, |entries| entries.count() as u64)
}

/// Parses `/proc/PID/stat`. The command name in parentheses can contain parentheses.
fn cpu(stat: &str) -> Option<Duration> {
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut fields = fields.split(' ').skip(11);
    let user: u32 = fields.next()?.parse().ok()?;
    let system: u32 = fields.next()?.parse().ok()?;
    Some(TICK * user.checked_add(system)?)
}

fn number_behind(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_parsed_when_the_command_name_has_parentheses() {
        let stat = "42 (a) b) (c) S 1 2 3 4 5 6 7 8 9 10 150 50 0 0 20 0 1 0";
        assert_eq!(cpu(stat), Some(Duration::from_secs(2)));
        assert_eq!(cpu("42 (x"), None);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
    fn usage_of_the_own_process_is_readable() {
        let usage = Usage::of("self").expect("/proc");
        assert!(descriptors(std::process::id()) > 2);
        assert!((1..usage.resident_bytes).contains(&usage.anonymous_bytes), "{usage:?}");
        assert_eq!(Usage::of("0"), None);
    }
}
