"""Measures the processor time of backend.py for concurrent chats, with the package and without.

Each relay has its own uvicorn process. Rounds take turns, and the figures are medians.
HEADWATER_BINARY names the server. Run it with sdk/python/.venv, which sdk/python/test creates.
"""

import argparse
import asyncio
import os
import socket
import statistics
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import aiohttp

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "tests/support"))

from server import Server

CHATS = 200
TOKENS = 100
ROUND_SECONDS = 300
MAX_RATIO = 1.5


@contextmanager
def backend(relay: str, server_url: str, token: str = "") -> Iterator[str]:
    """Yields the URL. Connections wait in the socket's backlog until uvicorn has started."""
    with socket.create_server(("127.0.0.1", 0), backlog=2 * CHATS) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        command = [sys.executable, "-m", "uvicorn", "backend:app", "--fd", str(listener.fileno())]
        process = subprocess.Popen(
            [*command, "--log-level", "warning"],
            cwd=Path(__file__).parent,
            env={**os.environ, "RELAY": relay, "HEADWATER_URL": server_url, "TOKEN": token},
            pass_fds=[listener.fileno()],
        )
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    try:
        yield url
    finally:
        process.kill()
        process.wait()


def browsers() -> aiohttp.ClientSession:
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=0, force_close=True),
        timeout=aiohttp.ClientTimeout(total=ROUND_SECONDS),
        raise_for_status=True,
    )


async def chat(http: aiohttp.ClientSession, url: str, pause_ms: int) -> None:
    """Raises unless each token arrives once and in order."""
    query = {"tokens": TOKENS, "pause_ms": pause_ms}
    async with http.post(f"{url}/chats/chat-{uuid.uuid4().hex}", params=query) as response:
        text = await response.text()
    if text != "".join(f"word{number} " for number in range(TOKENS)):
        raise AssertionError(f"the answer is {text!r}")


async def usage(http: aiohttp.ClientSession, url: str) -> dict[str, float]:
    async with http.get(f"{url}/usage") as response:
        return dict(await response.json())


async def measure(url: str, pause_ms: int, chats: int = CHATS) -> tuple[float, float]:
    """The backend's processor seconds, and the elapsed seconds."""
    async with browsers() as http:
        before, start = await usage(http, url), time.monotonic()
        await asyncio.gather(*(chat(http, url, pause_ms) for _ in range(chats)))
        elapsed = time.monotonic() - start
        return (await usage(http, url))["cpu_seconds"] - before["cpu_seconds"], elapsed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--pause-ms", type=int, nargs="+", default=[0, 20])
    parser.add_argument("--httpx", action="store_true", help="also the package on httpx")
    options = parser.parse_args()
    relays = ["package", "plain", "plain-batching", *["package-httpx"] * options.httpx]
    ratios = []
    with ExitStack() as stack:
        server_url = stack.enter_context(Server.temporary()).url
        urls = {relay: stack.enter_context(backend(relay, server_url)) for relay in relays}
        for url in urls.values():
            asyncio.run(measure(url, 0, chats=5))
        print(f"{CHATS} chats of {TOKENS} tokens, medians of {options.rounds} rounds")
        print("pause  relay           processor  elapsed  package/relay")
        for pause_ms in options.pause_ms:
            rounds: dict[str, list[tuple[float, float]]] = {relay: [] for relay in relays}
            for _ in range(options.rounds):
                for relay, url in urls.items():
                    rounds[relay].append(asyncio.run(measure(url, pause_ms)))
            package = statistics.median(cpu for cpu, _ in rounds["package"])
            for relay in relays:
                cpu, elapsed = map(statistics.median, zip(*rounds[relay], strict=True))
                ratios.append(package / cpu)
                print(
                    f"{pause_ms:2} ms  {relay:15} {cpu:7.2f} s {elapsed:6.2f} s {ratios[-1]:14.2f}"
                )
    return 1 if max(ratios) > MAX_RATIO else 0


if __name__ == "__main__":
    sys.exit(main())
