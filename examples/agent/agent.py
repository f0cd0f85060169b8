"""An agent whose session is a stream. Start it again with the same name, and it resumes."""

import os
import sys
import time
import uuid
from dataclasses import asdict, dataclass, field

from headwater_client import Headwater, StateDefinition, Stream

PLAN = ["read the ticket", "find the bug", "write a test", "fix the bug", "run tests", "reply"]


@dataclass
class State:
    steps: list[str] = field(default_factory=list)
    runner: str | None = None
    must_stop: bool = False
    outcome: str | None = None

    def apply(self, event: dict[str, str]) -> "State":
        if event["type"] == "started":
            self.runner = event["runner"]
        elif event["type"] == "step":
            self.steps.append(event["result"])
        elif event["type"] == "stop":
            self.must_stop = True
        elif event["type"] == "ended":
            self.outcome = event["outcome"]
        return self


SESSION = StateDefinition(
    name="session",
    version=1,
    initial=State(),
    fold=State.apply,
    encode=asdict,
    decode=lambda json: State(**json),
)


def take_step(steps: list[str]) -> str | None:
    """Stands in for a language model and its tools. Returns None when the task is done."""
    time.sleep(3)
    return PLAN[len(steps)] if len(steps) < len(PLAN) else None


def next_event(state: State) -> dict[str, str]:
    if state.must_stop:
        return {"type": "ended", "outcome": "stopped"}
    if (result := take_step(state.steps)) is None:
        return {"type": "ended", "outcome": "done"}
    return {"type": "step", "result": result}


def run(session: Stream) -> State:
    handle = session.state(SESSION, snapshots=True)
    me = uuid.uuid4().hex

    def store(event: dict[str, str]) -> State:
        return handle.update(lambda state: [event] if state.runner == me else []).state

    state = handle.update(lambda _: [{"type": "started", "runner": me}]).state
    while state.runner == me and not state.outcome:
        state = store(next_event(state))
    return state


def main(name: str) -> None:
    url = os.environ.get("STREAM_URL", "http://127.0.0.1:4437")
    with Headwater(url, os.environ.get("STREAM_KEY")) as client:
        session = client.bucket("demo").stream(name).with_incarnation()
        session.create(attrs={"title": "Fix a bug"}, inherit_rule=False, if_missing=True)
        print(run(session).outcome or "a newer copy of the agent has taken over")


if __name__ == "__main__":
    main(sys.argv[1])
