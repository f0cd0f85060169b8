"""A tool and steps that a test watches and holds up through files in the working directory."""

import asyncio
import json
import os
import re
from collections.abc import AsyncIterator
from pathlib import Path


async def look_up(order: str) -> str:
    """Finds an order."""
    Path(f"{order}.started").touch()
    try:
        while not Path(f"{order}.finish").exists():
            await asyncio.sleep(0.05)
    except asyncio.CancelledError:
        Path(f"{order}.cancelled").touch()
        raise
    return "shipped"


def is_held(question: str) -> bool:
    """The file `hold-PID` has a pattern for the questions that this process holds up."""
    try:
        return bool(re.search(Path(f"hold-{os.getpid()}").read_text(), question))
    except FileNotFoundError:
        return False


async def step(question: str, name: str, **details: object) -> AsyncIterator[str]:
    """Logs the begin of a step. While it is held, it has a file, and yields the process's id.

    A question is held only in the step that it ends with.
    """
    with Path("steps.log").open("a") as log:
        log.write(json.dumps({"question": question, "step": name, **details}) + "\n")
    held = Path(f"held-{os.getpid()}-{question}")
    try:
        while question.endswith(name) and is_held(question):
            held.touch()
            yield f"[{os.getpid()}]"
            await asyncio.sleep(0.25)
    finally:
        held.unlink(missing_ok=True)
