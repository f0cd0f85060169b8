"""An agent whose session is a stream. Start it again with the same name, and it resumes."""

import json
import os
import sys
import time
from dataclasses import asdict, dataclass, field

from headwater_client import Headwater, HeadwaterError, Stream

PLAN = ["read the ticket", "find the bug", "write a test", "fix the bug", "run tests", "reply"]
STEPS_PER_SNAPSHOT = 3


@dataclass
class State:
    steps: list[str] = field(default_factory=list)
    must_stop: bool = False
    outcome: str | None = None

    def apply(self, event: dict[str, str]) -> None:
        if event["type"] == "step":
            self.steps.append(event["result"])
        elif event["type"] == "stop":
            self.must_stop = True
        elif event["type"] == "ended":
            self.outcome = event["outcome"]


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


def catch_up(session: Stream, state: State, offset: str) -> tuple[State, str]:
    """Applies the events of all writers. From the offset -1, it begins with the snapshot."""
    for batch in session.read(offset, bootstrap=True, skip_gaps=False):
        if batch.snapshot:
            state = State(**json.loads(batch.snapshot))
        for event in batch.messages:
            state.apply(event)
        offset = batch.offset
    return state, offset


def publish_snapshot(session: Stream, state: State, offset: str) -> None:
    try:
        session.publish_snapshot(offset, json.dumps(asdict(state)).encode(), "application/json")
    except HeadwaterError as error:
        # Another copy of the agent has published first.
        if error.code not in ("SNAPSHOT_STALE", "SNAPSHOT_CONFLICT"):
            raise


def run(session: Stream) -> State:
    state, offset = State(), "-1"
    epoch = time.time_ns() // 1000
    with session.writer(producer=("agent", epoch)) as writer:
        # This event fences earlier copies, so that none adds a step after the first read.
        event = {"type": "started"}
        while True:
            writer.append(event)
            writer.flush()
            state, offset = catch_up(session, state, offset)
            if state.outcome:
                return state
            if state.steps and len(state.steps) % STEPS_PER_SNAPSHOT == 0:
                publish_snapshot(session, state, offset)
            event = next_event(state)


def main(name: str) -> None:
    url = os.environ.get("STREAM_URL", "http://127.0.0.1:4437")
    with Headwater(url, os.environ.get("STREAM_KEY")) as client:
        session = client.bucket("demo").stream(name).with_incarnation()
        session.create(attrs={"title": "Fix a bug"}, inherit_rule=False, if_missing=True)
        try:
            print(run(session).outcome)
        except HeadwaterError as error:
            if error.code != "PRODUCER_FENCED":
                raise
            sys.exit("a newer copy of the agent has taken over")


if __name__ == "__main__":
    main(sys.argv[1])
