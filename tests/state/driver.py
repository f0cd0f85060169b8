"""Runs the requests of clients.mjs with the `blocking` or the `async` Python client."""

import asyncio
import inspect
import json
import sys
from dataclasses import asdict
from functools import cache, partial
from typing import Any

from headwater_client import AsyncHeadwater, Headwater, HeadwaterError, StateDefinition, update_all

Json = dict[str, Any]

MODULUS = 1_000_003
UNITS_PER_CENT = {1: 1, 2: 10}
COUNT = StateDefinition(name="count", version=1, initial=0, fold=lambda count, _: count + 1)


def balance_after(version: int, state: Json, booking: Json) -> int:
    return state["balances"].get(booking["account"], 0) + booking["cents"] * UNITS_PER_CENT[version]


def fold(version: int, state: Json, booking: Json) -> Json:
    state["checksum"] = (state["checksum"] * 31 + booking["id"]) % MODULUS
    state["balances"][booking["account"]] = balance_after(version, state, booking)
    return state


def decide(version: int, booking: Json, state: Json) -> list[Json]:
    event = {**booking, "decided_on": state["checksum"]}
    return [] if balance_after(version, state, booking) < 0 else [event]


def decide_transfer(version: int, bookings: list[Json], states: list[Json]) -> list[list[Json]]:
    lists = list(map(partial(decide, version), bookings, states))
    return lists if all(lists) else []


def from_cents(state: Json) -> Json:
    balances = {name: cents * UNITS_PER_CENT[2] for name, cents in state["balances"].items()}
    return {**state, "balances": balances}


def ledger(version: int) -> StateDefinition[Json]:
    return StateDefinition(
        name="Ledger ü",
        version=version,
        initial={"checksum": 0, "balances": {}},
        fold=partial(fold, version),
        migrate={1: from_cents} if version == 2 else {},
    )


@cache
def kept(client: Any, path: str, version: int) -> Any:
    return client.stream(path).state(ledger(version), snapshots=True)


def call(client: Any, path: str, request: Json) -> Any:
    version = request["version"]
    stream = client.stream(path)
    if request["op"] == "transfer":
        handles = [kept(client, each, version) for each in request["paths"]]
        decide_both = partial(decide_transfer, version, request["bookings"])
        return update_all(handles, decide_both, key=request["key"])
    if request["op"] == "update":
        handle = kept(client, path, version)
        return handle.update(partial(decide, version, request["booking"]), key=request["key"])
    if request["op"] == "count":
        return stream.state(COUNT, snapshots=True, on_error=lambda _: None).load()
    reader = stream.state(ledger(version))
    return reader.load() if request["op"] == "load" else reader.follow()


async def as_json(result: Any) -> object:
    if inspect.isasyncgen(result):
        return [asdict(loaded) async for loaded in result]
    if inspect.isgenerator(result):
        return [asdict(loaded) for loaded in result]
    return asdict(await result if inspect.isawaitable(result) else result)


async def main(mode: str, url: str, path: str) -> None:
    client = (AsyncHeadwater if mode == "async" else Headwater)(url)
    while line := await asyncio.to_thread(sys.stdin.readline):
        request = json.loads(line)
        try:
            reply = await as_json(call(client, path, request))
        except HeadwaterError as error:
            reply = {"error": str(error), "code": error.code}
        print(json.dumps(reply), flush=True)


asyncio.run(main(*sys.argv[1:]))
