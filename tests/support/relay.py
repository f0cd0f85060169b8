"""A TCP relay, usually on loopback. It can add latency, and does not limit the bandwidth."""

import asyncio
import socket
import threading
import time
from asyncio import StreamReader, StreamWriter
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing, suppress

CHUNK_BYTES = 256 << 10
#: Enough for the largest object, even if it arrives in small pieces.
DELAYED_CHUNKS_MAX = 1024


class Filter:
    """Sees each chunk of one connection, and returns what to pass on."""

    def request(self, chunk: bytes) -> bytes:
        return chunk

    def response(self, chunk: bytes) -> bytes:
        return chunk


class Relay:
    """Passes connections on to `upstream`, which is HOST:PORT, and delays all bytes for it.

    While `is_away`, it closes connections. While `is_cut`, nothing arrives, not even their end.
    """

    def __init__(self, upstream: str, delay: float = 0, address: str = "127.0.0.1") -> None:
        self.upstream = upstream
        self.delay = delay
        self.is_away = self.is_cut = False
        listener = socket.create_server((address, 0))
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.host = f"{address}:{listener.getsockname()[1]}"
        # The event loop keeps only weak references to its tasks.
        self._tasks: set[asyncio.Task[None]] = set()
        self._closed: Future[None] = Future()
        threading.Thread(target=asyncio.run, args=[self._listen(listener)], daemon=True).start()

    def close(self) -> None:
        self._closed.set_result(None)

    def new_filter(self) -> Filter:
        """For each connection. Subclasses record, count or change the bytes."""
        return Filter()

    def delay_of(self, _chunk: bytes, /) -> float:
        """Later chunks of the connection wait behind this one."""
        return self.delay

    async def _listen(self, listener: socket.socket) -> None:
        with closing(await asyncio.start_server(self._accept, sock=listener, backlog=1024)):
            await asyncio.wrap_future(self._closed)

    def _accept(self, requests: StreamReader, client: StreamWriter) -> None:
        task = asyncio.create_task(self._serve(requests, client))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _serve(self, requests: StreamReader, client: StreamWriter) -> None:
        with closing(client), suppress(OSError):
            responses, upstream = await asyncio.open_connection(*self.upstream.rsplit(":", 1))
            seen = self.new_filter()
            with closing(upstream):
                await asyncio.gather(
                    self._copy(requests, upstream, seen.request, is_delayed=True),
                    self._copy(responses, client, seen.response, is_delayed=False),
                )

    async def _copy(
        self,
        source: StreamReader,
        sink: StreamWriter,
        filtered: Callable[[bytes], bytes],
        is_delayed: bool,
    ) -> None:
        chunks: asyncio.Queue[tuple[float, bytes] | None] = asyncio.Queue(DELAYED_CHUNKS_MAX)

        async def receive() -> None:
            with suppress(OSError):
                while (chunk := await source.read(CHUNK_BYTES)) and not self.is_away:
                    if not self.is_cut:
                        delay = self.delay_of(chunk) if is_delayed else 0
                        await chunks.put((time.monotonic() + delay, filtered(chunk)))
            await chunks.put(None)

        receiving = asyncio.create_task(receive())
        with suppress(OSError):
            while delayed := await chunks.get():
                due, chunk = delayed
                await asyncio.sleep(due - time.monotonic())
                sink.write(chunk)
                await sink.drain()
            if self.is_away:
                sink.close()
            elif not self.is_cut:
                sink.write_eof()
        receiving.cancel()
