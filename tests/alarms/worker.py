"""usage: worker.py POOL CLOCK_FILE PORT...

A worker over plain HTTP, which tries the ports in turn. The first message of a stream sets an
alarm, and a second one clears it. Before each ack, the worker prints the wake and what it sets.
"""

import http.client
import itertools
import json
import os
import pathlib
import random
import sys
import time

POOL, CLOCK_FILE, *PORTS = sys.argv[1:]
HEADERS = {"Authorization": f"Bearer {os.environ['ROOT_KEY']}", "Content-Type": "application/json"}
CLAIM = {"worker": "worker", "limit": 50}
MESSAGE_BYTES = 2
DELAYS_MS = range(1_000, 10_000)
#: Between a claim and its ack, so that a kill finds the worker with leases.
WORK_SECONDS = 0.02
RETRY_SECONDS = 0.1


def post(port, verb, body):
    connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=60)
    try:
        connection.request("POST", f"{POOL}/{verb}", json.dumps(body), HEADERS)
        response = connection.getresponse()
        if response.status in (421, 503):
            raise ConnectionError
        answer = json.load(response)
        assert response.status == 200, answer
        return answer
    finally:
        connection.close()


def handle(wake, clock_ms):
    (link,) = wake["streams"]
    cursor = max(0, int(link["acked_offset"]))
    sets = clock_ms + random.choice(DELAYS_MS) if cursor == 0 else 0
    seen = {name: wake[name] for name in ("alarm_at_ms", "alarm_due")}
    line = {"stream": link["path"], "cursor": cursor, "clock_ms": clock_ms, "sets": sets, **seen}
    print(json.dumps(line), flush=True)
    end = cursor + MESSAGE_BYTES * link["has_pending"]
    ack = {"stream": link["path"], "offset": f"{end:020}", "alarm_at_ms": sets}
    return {"lease": wake["lease"], "acks": [ack], "done": True}


def work(port):
    while True:
        # The servers' clock only falls behind, so it cannot have been later than `clock_ms`.
        ahead_seconds = int(pathlib.Path(CLOCK_FILE).read_text())
        wakes = post(port, "claim?timeout_ms=500", CLAIM)["wakes"]
        clock_ms = int((time.time() + ahead_seconds) * 1000)
        if acks := [handle(wake, clock_ms) for wake in wakes]:
            time.sleep(WORK_SECONDS)
            for result in post(port, "ack", {"wakes": acks})["results"]:
                assert result["ok"] or result["code"] == "FENCED", result


for next_port in itertools.cycle(PORTS):
    try:
        work(next_port)
    except (OSError, http.client.HTTPException):
        time.sleep(RETRY_SECONDS)
