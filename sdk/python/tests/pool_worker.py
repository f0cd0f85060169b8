"""A worker that tests kill, freeze and stop. It runs each session until it has `STEPS` events."""

import signal
import sys

from headwater_client import Cancellation, Cancelled, Headwater, StateDefinition
from headwater_client._subscriptions import pool_turn
from support import GUARD_SECONDS

STEPS = 4
SESSION = StateDefinition(name="steps", version=1, initial=0, fold=lambda steps, _: steps + 1)


def main(url, token, bucket_id, name):
    # The release of a stopped worker outlasts a stall of the machine.
    pool_turn.GRACE_SECONDS = GUARD_SECONDS
    bucket = Headwater(url, token).bucket(bucket_id)

    def run(stream_id, batch):
        session = bucket.with_lease(batch.lease).stream(stream_id.replace("inbox.", "session."))
        while (steps := session.state(SESSION).load().state) < STEPS:
            if steps == STEPS // 2:
                print("halfway", flush=True)
                sys.stdin.readline()
            # Without a condition, so that only the lease can refuse it.
            session.append({"step": steps, "worker": name})

    def report(stream_id, batch):
        try:
            run(stream_id, batch)
        finally:
            print("cancelled" if shutdown.cancelled else "returned", flush=True)

    shutdown = Cancellation()
    signal.signal(signal.SIGTERM, lambda *_: shutdown.cancel())
    try:
        with shutdown:
            bucket.subscription("agents").work(report, name=name)
    except Cancelled:
        print("stopped", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
