"""A new cluster whose owner has a machine of its own, and a writer for it."""

import itertools
import re
import threading
import time
from collections import Counter
from contextlib import ExitStack, suppress
from http.client import HTTPException
from pathlib import Path
from typing import Any

from bench.object_store.node import WAIT_SECONDS_MAX, Node
from bench.object_store.store import Store
from tests.support.relay import Relay
from tests.support.server import eventually, free_port

from .machine import Machine

HEARTBEAT = re.compile(rb"PUT /\S+/node/\d+ ")
STREAM = "numbers"
WRITE_PAUSE_SECONDS = 0.03
#: Between two looks at a state whose time is not measured.
LOOK_SECONDS = 0.2
#: A first start tests the store with hundreds of requests, which would disturb the other clusters.
NO_RACES = {"HEADWATER_TEST_NO_RACES": "1"}
#: For the same reason, one cluster starts at a time.
STARTING = threading.Lock()


class StoreRelay(Relay):
    """The way of a cluster to the store. A PUT takes `put_delay` longer than other requests."""

    def __init__(self, store: Store, address: str) -> None:
        self.put_delay = 0.0
        self.has_heartbeat = threading.Event()
        super().__init__(store.host, store.latency, address)

    def delay_of(self, chunk: bytes, /) -> float:
        if HEARTBEAT.match(chunk):
            self.has_heartbeat.set()
        return self.delay + self.put_delay * chunk.startswith(b"PUT /")

    def await_heartbeat(self) -> None:
        self.has_heartbeat.clear()
        assert self.has_heartbeat.wait(WAIT_SECONDS_MAX), "the owner writes no heartbeat"


class ClusterNode(Node):
    """It listens on all addresses of its namespace. Clients reach it at `host`."""

    listen_host = "0.0.0.0"

    def __init__(self, *arguments: str, host: str, **options: Any) -> None:
        self.host = host
        super().__init__(*arguments, **options)


class Cluster:
    """Its standbys have uplinks, and are prepared."""

    def __init__(self, stack: ExitStack, store: Store, binary: Path, nodes: int) -> None:
        self.machine = machine = Machine(stack)
        self.relay = StoreRelay(store, machine.front.own_address)
        stack.callback(self.relay.close)
        url = store.fresh_url()
        environment = {"AWS_ENDPOINT_URL": f"http://{self.relay.host}", **NO_RACES}

        def start(host: str, peer_host: str, wrap: tuple[str, ...] = ()) -> Node:
            port = free_port()
            flags = [
                "--durable-in",
                url,
                "--insecure",
                f"--advertise-url=http://{peer_host}:{port}",
            ]
            options = {"binary": binary, "environment": environment, "wrap": wrap}
            return stack.enter_context(
                ClusterNode.temporary(*flags, host=host, port=port, **options)
            )

        addresses = machine.front.machine_address, machine.peers.machine_address
        with STARTING:
            self.owner = start(*addresses, machine.enter)
            self.owner.await_ready()
            self.owner.call("PUT", f"/demo/{STREAM}", b"first\n")
            self.standbys = [start("127.0.0.1", "127.0.0.1") for _ in range(nodes - 1)]
        eventually("prepared standbys", WAIT_SECONDS_MAX, self._is_prepared, LOOK_SECONDS)

    def has_moved(self) -> bool:
        """Whether a standby knows of a second owner."""
        return any(standby.metric("cluster_epoch") > 1 for standby in self.standbys)

    def _is_prepared(self) -> bool:
        return all(it.metric("uplinks") and it.metric("standby_prepared") for it in self.standbys)


class Writer:
    """Appends numbers at one node, each after the response to the last, and retries none."""

    _numbers = itertools.count()

    def __init__(self, stack: ExitStack, node: Node) -> None:
        #: The time of each acknowledgement, and its line.
        self.acks: list[tuple[float, bytes]] = []
        self._node, self._has_ended = node, threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()
        stack.callback(self._has_ended.set)

    def await_ack(self) -> None:
        """Waits until an append is acknowledged that was sent after this call began."""
        count = len(self.acks) + 2
        eventually("an append", WAIT_SECONDS_MAX, lambda: len(self.acks) >= count, LOOK_SECONDS)

    def stop_and_check(self, node: Node) -> None:
        self._has_ended.set()
        self._thread.join()
        stored = Counter(node.read(STREAM).splitlines(keepends=True))
        assert all(stored[line] == 1 for _, line in self.acks), "an append is lost or doubled"

    def _write(self) -> None:
        while not self._has_ended.wait(WRITE_PAUSE_SECONDS):
            line = b"%d\n" % next(self._numbers)
            # An append that is in flight during a failover gets 503.
            with suppress(OSError, HTTPException):
                self._node.call("POST", f"/demo/{STREAM}", line)
                self.acks.append((time.monotonic(), line))
