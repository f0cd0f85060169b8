"""A tool that a test watches and finishes through files in the working directory."""

import asyncio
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
