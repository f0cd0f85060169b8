"""What the scripts that write pages share: their options, and the description of a run."""

import argparse
import os
import platform
import re
import subprocess
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from pathlib import Path

from .servers import ROOT, build_name

#: Rivals unless told otherwise, the raw results, and data while it is needed.
OWN = ROOT / "bench" / ".cache"
#: Where things lie on this machine says nothing about the figures.
FLAGS_WITH_PATHS = ("--binary", "--before", "--before-binary", "--cache", "--out", "--results")


def names_of(
    known: Collection[str], groups: Mapping[str, Sequence[str]]
) -> Callable[[str], list[str]]:
    """A comma-separated choice among `known`, and among `groups` of them."""

    def parse(text: str) -> list[str]:
        chosen = [name for word in text.split(",") for name in groups.get(word, [word])]
        unknown = [name for name in chosen if name not in known]
        if unknown:
            told = f"no {', '.join(unknown)}; there are: {', '.join(known)}"
            raise argparse.ArgumentTypeError(told)
        return chosen

    return parse


def without_paths(arguments: Iterable[str]) -> list[str]:
    kept, skip = [], False
    for argument in arguments:
        if not skip and not argument.startswith(FLAGS_WITH_PATHS):
            kept.append(argument)
        skip = argument in FLAGS_WITH_PATHS
    return kept


def revision(build: str | None) -> str:
    """The commit of the checkout, and how it was built."""
    commit = _output("git", "-C", str(ROOT), "rev-parse", "--short", "HEAD")
    return f"Headwater {commit or 'of no known revision'} ({build_name(build)})"


def version_and_commit(binary: Path) -> tuple[str, str]:
    """What a binary says of itself. With `--binary`, the checkout may be at another commit."""
    told = _output(str(binary), "--version")
    version, commit = re.search(r"\d+\.\d+\.\d+", told), re.search(r"\b[0-9a-f]{7,40}\b", told)
    return version[0] if version else "unknown", commit[0] if commit else "unknown"


def machine(folder: Path) -> str:
    """The machine in one line."""
    facts = Path("/proc/cpuinfo").read_text().splitlines()
    models = [line.split(":", 1)[1] for line in facts if line.startswith("model name")]
    cpu = re.sub(r"\(R\)| Processor", "", models[0]).strip() if models else platform.machine()
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    mount = _output("findmnt", "--noheadings", "--output", "FSTYPE", "--target", str(folder))
    kernel = platform.release()
    disk = mount or "an unknown file system"
    return f"{cpu}, {os.cpu_count()} cores, {memory:.0f} GiB, Linux {kernel}, data on {disk}"


def _output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
