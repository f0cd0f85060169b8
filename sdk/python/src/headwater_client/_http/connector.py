"""The package's own connections, which avoid a silent node if the server's name has others."""

import asyncio
import socket
import time
from contextvars import ContextVar
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult
from aiohttp.connector import Connection

from .short_wait import SLOW_SERVER_SECONDS

# When a short wait ends, the idle connections to the same node must be closed already.
IDLE_SECONDS = 4
# The silent node may only have waited for a lost one, which the other addresses lead to.
OTHER_ADDRESSES_SECONDS = 2

# The connector adds the address that the request of this task has reached.
reached_addresses: ContextVar[list[str]] = ContextVar("reached_addresses")


class Connector(aiohttp.TCPConnector):
    def __init__(self, resolver: AbstractResolver | None) -> None:
        self.addresses = _Addresses(resolver or aiohttp.DefaultResolver())
        # With a limit, followers that long-poll would block writers.
        super().__init__(limit=0, resolver=self.addresses, keepalive_timeout=IDLE_SECONDS)

    async def connect(self, *arguments: Any, **options: Any) -> Connection:
        connecting = super().connect(*arguments, **options)
        if not self.addresses.omits_one:
            connection = await connecting
        else:
            try:
                connection = await asyncio.wait_for(connecting, OTHER_ADDRESSES_SECONDS)
            except (OSError, asyncio.TimeoutError):
                self.addresses.silent = None
                self.clear_dns_cache()
                raise
        if peer := connection.transport and connection.transport.get_extra_info("peername"):
            reached_addresses.get().append(peer[0])
        return connection

    def avoid(self, address: str) -> None:
        self.addresses.silent = address
        self.addresses.is_avoided_until = time.monotonic() + SLOW_SERVER_SECONDS
        self.clear_dns_cache()


class _Addresses(AbstractResolver):
    """aiohttp passes over an address only if it accepts no connection, but a paused node does."""

    def __init__(self, resolver: AbstractResolver) -> None:
        self.silent: str | None = None
        self.is_avoided_until = 0.0
        self._resolver = resolver
        self._has_several = False

    @property
    def omits_one(self) -> bool:
        return self._has_several and bool(self.silent) and time.monotonic() < self.is_avoided_until

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        found = await self._resolver.resolve(host, port, family)
        self._has_several = len({each["host"] for each in found}) > 1
        return [each for each in found if each["host"] != self.silent] if self.omits_one else found

    async def close(self) -> None:
        await self._resolver.close()
