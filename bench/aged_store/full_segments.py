"""Runs a cluster whose manifest has many segments of the full size.

Their objects exist only in listings. No stream has data in them, and nothing is deleted, so the
server reads none of them.
"""

import re
import uuid

from .client import expect, wait_until
from .memory_store import BUCKET, PAGE_KEYS, PART_BYTES, PARTS, MemoryStore
from .segments import with_full_segments
from .waits import WaitRunner, metric


class FullSegments(WaitRunner):
    part = "full size"

    def run(self, store: MemoryStore, segments: int, compacted_bytes: int) -> None:
        def pages() -> int:
            return store.traffic().requests["LIST segment"]

        url = self.create(store, segments)
        flag = f"--durable-in={url}"
        old_body = _newest_body(store, url)
        directory = self.folder / "full-upgrade"
        self._start("full size: start without lists", directory, flag, waits_until_quiet=False)
        with self._beside_appends("first lists"):
            wait_until("a manifest version", lambda: _newest_body(store, url) != old_body, 0.2)
        self._stop(None)
        listed = pages() + segments * PARTS // PAGE_KEYS
        self._start("full size: start", self.folder / "full", flag, waits_until_quiet=False)
        with self._prepared(flag) as standby:
            with self._beside_appends("audit"):
                wait_until("the audit", lambda: pages() >= listed, 0.5)
            self._write_steadily(compacted_bytes)
            with self._client() as client:
                expect("the missing objects", metric(client, "store_missing_objects"), 0)
            self._take_over(standby)
        self._stop(None)

    def create(self, store: MemoryStore, segments: int) -> str:
        """Writes a store without segment lists, as 0.5.0 does. Returns its URL."""
        self._use_store(store)
        prefix = f"full-{uuid.uuid4().hex}"
        url = f"s3://{BUCKET}/{prefix}"
        self._start(None, self.folder / "full-new", f"--durable-in={url}")
        self._stop(None)
        body = _newest_body(store, url)
        entries = with_full_segments(store.call("GET", body), segments, [PART_BYTES] * PARTS)
        store.call("PUT", body, entries)
        store.list_full_segments(prefix, segments)
        return url


def _newest_body(store: MemoryStore, url: str) -> str:
    page = store.call("GET", f"/{BUCKET}?prefix={url.rpartition('/')[2]}/body/").decode()
    keys = re.findall(r"<Key>([^<]*/\d+-\d+)</Key>", page)
    return f"/{BUCKET}/{keys[-1]}"
