"""A worker of test_sessions.py, which describes it. usage: worker.py URL NAME FREEZE_FILE"""

import asyncio
import json
import os
import signal
import sys

from headwater_client import AsyncHeadwater, HeadwaterError, StateDefinition

URL, WORKER, FREEZE_FILE = sys.argv[1:]
bucket = AsyncHeadwater(URL).bucket("demo")
SESSION = StateDefinition(
    name="session",
    version=1,
    initial={"left": 0, "lease": None},
    fold=lambda state, event: {
        "left": event.get("steps", state["left"] - 1),
        "lease": event.get("lease"),
    },
    attrs=lambda state: {"status": "running" if state["left"] > 0 else "done", **state},
)


async def run(inbox, batch):
    name, lease = inbox.replace("inbox.", "session."), batch.lease
    session = bucket.with_lease(lease).stream(name).state(SESSION)
    state = (await session.load()).state
    while state["left"] > 0:
        await asyncio.sleep(0.02)
        event = {"step": state["left"], "lease": lease, "worker": WORKER}
        if freezes := state["lease"] == lease and os.path.exists(FREEZE_FILE):
            os.unlink(FREEZE_FILE)
            print(json.dumps({"name": name, "lease": lease}), flush=True)
            os.kill(os.getpid(), signal.SIGSTOP)
        outcome = "stored"
        try:
            state = (await session.update(lambda _, event=event: [event])).state
        except (HeadwaterError, asyncio.CancelledError) as error:
            outcome = getattr(error, "code", "cancelled")
            raise
        finally:
            if freezes:
                print(json.dumps({"outcome": outcome}), flush=True)


asyncio.run(bucket.subscription("agents").work(run, name=WORKER, concurrency=10))
