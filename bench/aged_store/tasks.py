"""Gives each periodic task work that follows the number of customers, on a cluster with keys."""

import json
import secrets
import time
from contextlib import ExitStack
from pathlib import Path

from server import Server

from .bulk import send_all
from .client import Client, expect, wait_until
from .history import add_customers, purge
from .meter import CountingStore
from .runner import Report
from .waits import WaitRunner, metric

KEYS_A_CUSTOMER = 2
CUSTOMERS_A_STANDBY = 2_500
#: So many keys or buckets change in a row, at each size.
CHANGES = 20
COMPACTIONS_A_MERGE = 8


class Tasks(WaitRunner):
    """The rows of timers last `idle_seconds`."""

    part = "tasks"

    def __init__(
        self, customers: int, idle_seconds: float, folder: Path, report: Report, *flags: str
    ) -> None:
        keys_max = KEYS_A_CUSTOMER * customers + CHANGES
        super().__init__(folder, report, "--auth", f"--max-keys={keys_max}", *flags)
        self._customers = customers
        self._idle_seconds = idle_seconds
        self._key = secrets.token_hex(32)
        self._environment |= {"HEADWATER_ROOT_KEY": self._key, "STREAM_AUTH": f"Bearer {self._key}"}

    def on_disk(self) -> None:
        self._start(None, self.folder / "tasks-disk")
        streams = [f"/demo/stream-{number}" for number in range(self._customers // 10)]
        with self._beside_appends("footers, compactions and a merge") as client:
            send_all(client, "PUT", ((path, []) for path in streams))
            for _ in range(COMPACTIONS_A_MERGE + 1):
                send_all(client, "POST", ((path, "x" * 4096) for path in streams))
                purge(client)
        self._stop(None)

    def in_store(self, url: str, store: CountingStore) -> None:
        self._use_store(store)
        flags = (f"--durable-in={url}", "--store-delete-after=1s")
        self._start(None, self.folder / "tasks-owner", *flags)
        with ExitStack() as standbys:
            for _ in range(self._customers // CUSTOMERS_A_STANDBY):
                standbys.enter_context(self._prepared(*flags))
            self._idle("heartbeat and membership")
        with self._beside_appends("create buckets and keys") as client:
            buckets = add_customers(client, self._customers, KEYS_A_CUSTOMER)
        with ExitStack() as standbys:
            with self._beside_appends("a standby joins"):
                standby = standbys.enter_context(self._prepared(*flags))
                with self._client(standby) as client:
                    wait_until("its uplinks", lambda: _has_all_uplinks(client))
            self._change_keys(standby)
            with self._beside_appends(f"delete {CHANGES} buckets") as client:
                for _ in range(CHANGES):
                    client.call("DELETE", f"/{buckets.pop()}")
            self._use_streams(buckets, standby)
            self._discard(buckets)
            self._take_over(standby)
        self._stop(None)
        self._start("tasks: start", self.folder / "tasks-restart", *flags, waits_until_quiet=False)
        self._idle("scan for pending streams")
        self._split(url)
        self._stop(None)

    def _idle(self, name: str) -> None:
        with self._measure(f"tasks: {name}") as cost, self._peaks_of_server(cost):
            time.sleep(self._idle_seconds)

    def _change_keys(self, standby: Server) -> None:
        """The first key needs the room of expired ones."""
        wanted = {"scopes": ["demo:read"]}
        with self._client() as client:
            send_all(client, "POST", [("/-/keys", {**wanted, "expires_in_seconds": 1})] * CHANGES)
        time.sleep(1.1)
        name = f"create and revoke {CHANGES} keys"
        with self._beside_appends(name) as owner, self._client(standby) as client:
            for _ in range(CHANGES):
                key = json.loads(owner.call("POST", "/-/keys", json.dumps(wanted).encode()))
                bearer = f"Bearer {key['token']}"
                expect("a new key", client.ask("GET", "/demo/none", Authorization=bearer)[0], 404)
                owner.call("DELETE", f"/-/keys/{key['key_id']}")
                expect("an old key", client.ask("GET", "/demo/none", Authorization=bearer)[0], 401)

    def _use_streams(self, buckets: list[str], standby: Server) -> None:
        events = [f"/{bucket}/events" for bucket in buckets]
        pull = {"type": "pull-wake", "pattern": "events", "wake_stream": "wakes"}
        with self._beside_appends("subscribe") as client:
            send_all(client, "PUT", ((f"/{bucket}/wakes", []) for bucket in buckets))
            send_all(client, "PUT", ((f"/-/subscriptions/{name}/all", pull) for name in buckets))
        self._idle("timers and samples")
        with self._beside_appends("distribution of changes") as client:
            send_all(client, "PUT", ((path, [1, 2]) for path in events))
            wakes = f"/{buckets[-1]}/wakes?offset=-1"
            wait_until("the last wake", lambda: bool(client.get_json(wakes)))
        with self._beside_appends("reports of reads"), self._client(standby) as client:
            send_all(client, "GET", ((f"{path}?offset=-1", None) for path in events))
            time.sleep(self._idle_seconds)

    def _discard(self, buckets: list[str]) -> None:
        with self._beside_appends("retention rules") as client:
            trimmed = [(f"/{bucket}/trimmed", [1, 2]) for bucket in buckets]
            send_all(client, "PUT", trimmed, Stream_Retention="max-bytes=2")
            first = f"/{buckets[-1]}/trimmed?record=0"
            wait_until("the last rule", lambda: client.ask("GET", first)[0] == 410)
        with self._beside_appends("expiry") as client:
            streams = metric(client, "streams")
            send_all(client, "PUT", ((f"/{name}/brief", [1]) for name in buckets), Stream_TTL="1")
            wait_until("the expiry", lambda: metric(client, "streams") <= streams, 0.2)
        with self._beside_appends("replace snapshots") as client:
            for record in (1, 2):
                paths = (f"/{bucket}/events/snapshot?record={record}" for bucket in buckets[::10])
                send_all(client, "PUT", ((path, record) for path in paths))
        with self._beside_appends("checkpoint, purge and deletion of objects") as client:
            purge(client)


def _has_all_uplinks(standby: Client) -> bool:
    return metric(standby, "uplinks") >= metric(standby, "wanted_uplinks")
