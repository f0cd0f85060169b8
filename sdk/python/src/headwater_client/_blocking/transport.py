"""The asynchronous client's transport, as it runs on the background loop."""

import socket
from functools import partial

from aiohttp.abc import AbstractResolver, ResolveResult

from .._http.network import Network
from .._http.with_aiohttp import AiohttpTransport
from .patching import original
from .threads import threads


def background_transport(network: Network) -> AiohttpTransport:
    return AiohttpTransport(network, resolver=_PoolResolver(), open_sessions=threads().kept)


class _PoolResolver(AbstractResolver):
    """aiohttp's own uses `concurrent.futures`, which refuses work after the main thread's end."""

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        look_up = partial(original("socket", "getaddrinfo"), host, port, family, socket.SOCK_STREAM)
        return [
            ResolveResult(
                hostname=host,
                host=address[0],
                port=address[1],
                family=found_family,
                proto=protocol,
                flags=socket.AI_NUMERICHOST | socket.AI_NUMERICSERV,
            )
            for found_family, _, protocol, _, address in await threads().pool.call(look_up)
        ]

    async def close(self) -> None:
        pass
