"""python3 -m bench.harness.training URL BUCKET PID: sends each ordinary request for a moment.

`scripts/package-build` runs it against the server whose profile guides the build.
"""

import sys
from contextlib import closing

from .clients import Clients
from .ordinary import CLIENTS, ORDINARY, Target
from .rates import repeat

SECONDS_A_ROW = 1


def main(url: str, bucket: str, pid: str) -> None:
    for row in ORDINARY.values():
        with closing(Clients(url, CLIENTS)) as clients:
            load = row.prepare(Target(clients, int(pid), f"/{bucket}/{row.name}"))
            print(f"{row.name}: {repeat(load, SECONDS_A_ROW)} requests")


if __name__ == "__main__":
    main(*sys.argv[1:])
