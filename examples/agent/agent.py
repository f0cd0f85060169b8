"""A worker that runs agent sessions. Start as many copies as you need."""

import asyncio
import os
import signal
from contextlib import suppress
from dataclasses import asdict, dataclass, field

from headwater_client import AsyncHeadwater, Batch, StateDefinition

URL, KEY = os.getenv("STREAM_URL", "http://127.0.0.1:4437"), os.getenv("STREAM_KEY")
PLAN = ["read the ticket", "find the bug", "write a test", "fix the bug", "run tests", "reply"]


@dataclass
class State:
    status: str = "new"
    steps: list[str] = field(default_factory=list)

    def apply(self, event: dict[str, str]) -> "State":
        if event["type"] == "step":
            self.steps.append(event["result"])
        elif event["type"] == "status":
            self.status = event["status"]
        return self


SESSION = StateDefinition(
    name="session",
    version=1,
    initial=State(),
    fold=State.apply,
    attrs=lambda state: {"status": state.status, "steps": len(state.steps)},
    encode=asdict,
    decode=lambda json: State(**json),
)


async def take_step(state: State) -> dict[str, str]:
    """Stands in for a language model and its tools."""
    await asyncio.sleep(3)
    if len(state.steps) == len(PLAN):
        return {"type": "status", "status": "done"}
    return {"type": "step", "result": PLAN[len(state.steps)]}


async def run(inbox: str, batch: Batch) -> None:
    session = sessions(inbox.replace("inbox.", "session.", 1)).with_lease(batch.lease)

    async def advance(state: State) -> State:
        event = await take_step(state)
        return (await session.update(lambda now: [event] if now == state else [])).state

    state = (await session.load()).state
    while state.status == "running":
        state = await advance(state)


async def main() -> None:
    signal.signal(signal.SIGTERM, signal.getsignal(signal.SIGINT))  # A deploy acts like Ctrl-C.
    async with client:
        agents = bucket.subscription("agents")
        await agents.create(pattern="inbox.*", pool=True, lease_ms=10_000)
        await agents.work(run, concurrency=20)


client = AsyncHeadwater(URL, KEY)
bucket = client.bucket("demo")
sessions = bucket.states(SESSION, snapshots=True)
if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        asyncio.run(main())
