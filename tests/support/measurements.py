"""What a server has done so far: its processor time and its metrics."""

import re
import time


def processor_ns(pid: int) -> int:
    """Of all threads, also of a process that has ended but was not waited for."""
    # The clock that `clock_getcpuclockid` returns on Linux. /proc counts only hundredths.
    return time.clock_gettime_ns(~pid << 3 | 2)


def processor_seconds(pid: int) -> float:
    return processor_ns(pid) / 1e9


class Metrics(dict[str, float]):
    """The samples in a body of `/-/metrics`, by their names with labels."""

    def __init__(self, body: bytes) -> None:
        samples = re.findall(r"^(\w\S*|\w+\{.*\}) (\S+)$", body.decode(), re.MULTILINE)
        super().__init__((name, float(value)) for name, value in samples)

    def total(self, prefix: str) -> float:
        """The sum of the samples whose names begin with `prefix`."""
        return sum(value for name, value in self.items() if name.startswith(prefix))
