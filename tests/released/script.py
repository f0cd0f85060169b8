"""Reads the scripts in `scripts/`. A script has one step in each line:

    serve FLAGS, dev FLAGS   starts a server, which gets the later steps
    use NUMBER               an earlier server gets the later steps; the first one is 1
    unpack NAME              copies a golden data directory into the current folder
    > PUT /demo/a -H A: b    a request, with a body behind -d, --text or --json
    > webhook                waits for the next webhook request to $receiver
    > headwater ls --json    any other text is a shell command
    ~ ...                    like `>`, where values vary: only the names of members are recorded
    = NAME SOURCE            sets $NAME to a header or a member of the last result
    jwt NAME CLAIMS          sets $NAME to a JWT with these claims, which the key set $jwks verifies
    upgrade                  the release runs the steps before it, and saves its data and variables;
                             the binary under test starts from those, and runs the later steps.
                             Of clusters, it gets the objects below $store, and no running server
    with generic clients     also sends each write of the script as `generic_clients.py` changes it
    since RELEASE            older releases skip the lines up to the next empty one
    for a=1,2 b=3,4          repeats the lines up to `end`, with $a and $b

`@8` is the offset 8, with its leading zeros.
"""

import re
import string
from collections.abc import Iterator
from pathlib import Path

from tests.released.releases import RELEASES

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))


def steps_of(script: Path, release: str) -> tuple[str, ...]:
    """The steps that `release` has."""
    names = list(RELEASES)
    text = re.sub(r"@(\d+)", lambda offset: offset[1].zfill(20), script.read_text())
    lines = []
    for paragraph in text.split("\n\n"):
        since = re.search(r"^since (\S+)$", paragraph, re.MULTILINE)
        if not since or names.index(since[1]) <= names.index(release):
            lines += [line for line in paragraph.splitlines() if not re.match("#|since |$", line)]
    return tuple(_unrolled(iter(lines)))


def _unrolled(lines: Iterator[str]) -> Iterator[str]:
    for line in lines:
        if not line.startswith("for "):
            yield line
            continue
        body = list(iter(lines.__next__, "end"))
        columns = dict(word.split("=") for word in line.split()[1:])
        for row in zip(*(values.split(",") for values in columns.values()), strict=True):
            variables = dict(zip(columns, row, strict=True))
            yield from (string.Template(step).safe_substitute(variables) for step in body)
