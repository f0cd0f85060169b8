"""Preloads libfaketime without the program `faketime`.

The library creates a semaphore that is named after the process ID, and a killed process leaves it
behind. The program fails if it gets the same ID later. The library does not.
"""

from contextlib import suppress
from pathlib import Path

FOLDERS = ["lib/*", "lib", "lib64", "local/lib"]


def preload() -> dict[str, str]:
    """The environment that loads the library for programs with threads."""
    for folder in FOLDERS:
        for library in Path("/usr").glob(f"{folder}/faketime/libfaketimeMT.so.1"):
            return {"LD_PRELOAD": str(library)}
    raise FileNotFoundError("libfaketimeMT.so.1 is not in a folder `faketime` below /usr")


def clean_up(pid: int) -> None:
    """Removes the semaphore and the shared memory of a process that was killed."""
    for name in [f"sem.faketime_sem_{pid}", f"faketime_shm_{pid}"]:
        # An earlier process of another user may have had the same ID.
        with suppress(FileNotFoundError, PermissionError):
            Path("/dev/shm", name).unlink()
