"""Starts, stops and lists sessions, as your backend would."""

import sys

from agent import KEY, SESSION, URL
from headwater_client import Headwater, StateDefinition, update_all

INBOX = StateDefinition(name="inbox", version=1, initial=0, fold=lambda count, _: count + 1)
bucket = Headwater(URL, KEY).bucket("demo")
session = bucket.states(SESSION, create={"inherit_rule": False})
inbox = bucket.states(INBOX, create={"inherit_rule": False})

match sys.argv[1:]:
    case ["start", name]:
        events = [[{"type": "status", "status": "running"}], [{"type": "wake"}]]
        handles = (session(f"session.{name}"), inbox(f"inbox.{name}"))
        update_all(handles, lambda now: events if now[0].status in ("new", "stopped") else [])
    case ["stop", name]:
        stop = {"type": "status", "status": "stopped"}
        session(f"session.{name}").update(lambda now: [stop] if now.status == "running" else [])
    case ["list"]:
        for changes in bucket.changes(prefix="session.", attrs=True):
            for entry in changes.streams:
                print(entry.stream_id, entry.attrs, flush=True)
