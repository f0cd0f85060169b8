"""Starts, approves, stops and lists sessions, as your backend would."""

import sys

from agent import KEY, SESSION, URL, Event
from headwater_client import Headwater, StateDefinition, update_all

INBOX = StateDefinition(name="inbox", version=1, initial=0, fold=lambda count, _: count + 1)
bucket = Headwater(URL, KEY).bucket("demo")
session = bucket.states(SESSION, create={"inherit_rule": False})
inbox = bucket.states(INBOX, create={"inherit_rule": False})


def send(name: str, event: Event, statuses: list[str]) -> None:
    """Stores the event and wakes a worker, if the session has one of these statuses."""
    handles = (session(f"session.{name}"), inbox(f"inbox.{name}"))
    events = [[event], [{"type": "wake"}]]
    update_all(handles, lambda now: events if now[0].status in statuses else [])


match sys.argv[1:]:
    case ["start", name]:
        startable = ["new", "stopped", "timed out", "failed"]
        send(name, {"type": "status", "status": "running"}, startable)
    case ["approve", name]:
        send(name, {"type": "approval", "status": "running"}, ["waiting"])
    case ["stop", name]:
        send(name, {"type": "status", "status": "stopped"}, ["running", "waiting"])
    case ["list"]:
        for changes in bucket.changes(prefix="session.", attrs=True):
            for entry in changes.streams:
                print(entry.stream_id, entry.attrs, flush=True)
