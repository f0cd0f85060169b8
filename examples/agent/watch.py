"""Prints a session while it runs. With `--stop`, it first asks the agent to stop."""

import os
import sys

from headwater_client import Headwater

url = os.environ.get("STREAM_URL", "http://127.0.0.1:4437")
with Headwater(url, os.environ.get("STREAM_KEY")) as client:
    session = client.bucket("demo").stream(sys.argv[1])
    if "--stop" in sys.argv[2:]:
        session.append({"type": "stop"})
    for batch in session.follow(bootstrap=True):
        if batch.snapshot:
            print("snapshot", batch.snapshot.decode(), flush=True)
        for event in batch.messages:
            print(*event.values(), flush=True)
            if event["type"] == "ended":
                sys.exit()
