"""Prints a session while it runs. With `--stop`, it first asks the agent to stop."""

import os
import sys

from agent import SESSION
from headwater_client import Headwater

url = os.environ.get("STREAM_URL", "http://127.0.0.1:4437")
with Headwater(url, os.environ.get("STREAM_KEY")) as client:
    session = client.bucket("demo").stream(sys.argv[1])
    if "--stop" in sys.argv[2:]:
        session.append({"type": "stop"})
    for loaded in session.state(SESSION).follow():
        print(loaded.state.outcome or "running", loaded.state.steps, flush=True)
        if loaded.state.outcome:
            break
