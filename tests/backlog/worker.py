"""A worker of backlog.test.mjs. usage: worker.py URL SERVICE_URL"""

import json
import signal
import sys
from contextlib import suppress
from urllib.error import HTTPError
from urllib.request import urlopen

from headwater_client import Headwater, RetryAfter

URL, SERVICE = sys.argv[1:]


def handle(name, batch):
    try:
        urlopen(f"{SERVICE}/{name}", json.dumps(batch.messages).encode(), timeout=60).close()
    except HTTPError as refusal:
        text = refusal.read().decode()
        raise RetryAfter(int(text) / 1000) if refusal.code == 429 else ValueError(text) from None


signal.signal(signal.SIGTERM, signal.default_int_handler)
with suppress(KeyboardInterrupt), Headwater(URL) as client:
    pool = client.bucket("demo").subscription("jobs")
    pool.work(handle, concurrency=10, on_error=lambda *_: None)
