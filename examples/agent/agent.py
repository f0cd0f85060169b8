"""A worker that runs agent sessions. Start as many copies as you need."""

import asyncio
import os
import signal
from contextlib import aclosing, suppress
from dataclasses import asdict, dataclass, field
from datetime import datetime, timedelta, timezone

from headwater_client import AsyncHeadwater, AsyncStateHandle, Batch, StateDefinition

URL, KEY = os.getenv("STREAM_URL", "http://127.0.0.1:4437"), os.getenv("STREAM_KEY")
PLAN = ["read the ticket", "find the bug", "write a test", "fix the bug", "run tests", "reply"]
APPROVAL_TIME = timedelta(minutes=2)
FIRST_DELAY, MAX_RETRIES = timedelta(seconds=1), 9

Event = dict[str, str]


@dataclass
class State:
    status: str = "new"
    steps: list[str] = field(default_factory=list)
    is_approved: bool = False
    failures: int = 0  # How often the next step has failed.
    due: str | None = None  # When an approval times out, or a failed step is retried.

    def apply(self, event: Event) -> "State":
        self.status, self.due = event.get("status", self.status), event.get("due")
        self.failures = self.failures + 1 if event["type"] == "failure" else 0
        if event["type"] == "approval":
            self.is_approved = True
        elif event["type"] == "step":
            self.steps.append(event["result"])
            self.is_approved = False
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


def after(delay: timedelta) -> str:
    return (datetime.now(timezone.utc) + delay).isoformat()


async def take_step(state: State) -> Event:
    """Stands in for a language model and its tools."""
    await asyncio.sleep(3)
    if len(state.steps) == len(PLAN):
        return {"type": "status", "status": "done"}
    if PLAN[len(state.steps)] == "reply" and not state.is_approved:
        return {"type": "status", "status": "waiting", "due": after(APPROVAL_TIME)}
    return {"type": "step", "result": PLAN[len(state.steps)]}


async def next_event(state: State) -> Event:
    if state.status == "waiting":
        return {"type": "status", "status": "timed out"}
    try:
        return await take_step(state)
    except Exception as error:
        if state.failures == MAX_RETRIES:
            return {"type": "status", "status": "failed", "error": repr(error)}
        due = after(FIRST_DELAY * 2**state.failures)
        return {"type": "failure", "error": repr(error), "due": due}


async def wait_for_change(session: AsyncStateHandle[State], state: State) -> None:
    async with aclosing(session.follow()) as updates:
        async for now in updates:
            if now.state != state:
                return
    raise RuntimeError("the session's stream is closed")


async def advance(session: AsyncStateHandle[State], state: State) -> State:
    """Takes one step. Any other change of the session, such as a stop, interrupts it."""
    step = asyncio.create_task(next_event(state))
    change = asyncio.create_task(wait_for_change(session, state))
    try:
        await asyncio.wait([step, change], return_when=asyncio.FIRST_COMPLETED)
    finally:
        step.cancel()
        change.cancel()
        await asyncio.wait([step, change])
    if not change.cancelled():
        change.result()  # Raises if the session could not be followed.
    events = [] if step.cancelled() else [step.result()]
    return (await session.update(lambda now: events if now == state else [])).state


async def run(inbox: str, batch: Batch) -> None:
    session = sessions(inbox.replace("inbox.", "session.", 1)).with_lease(batch.lease)
    state = (await session.load()).state
    while state.status in ("running", "waiting"):
        due = datetime.fromisoformat(state.due) if state.due else None
        if due and not (batch.alarm and batch.alarm >= due):
            batch.set_alarm(due)
            return
        state = await advance(session, state)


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
