"""The driver for sdk/scenarios: `driver.py blocking` or `driver.py async`.

Each operation is written once, as a coroutine. In the blocking form it never suspends,
and runs in a thread of its own.
"""

import asyncio
import base64
import inspect
import json
import math
import random
import sys
import threading
import urllib.error
import urllib.request
from contextlib import aclosing, closing, suppress
from contextvars import ContextVar
from datetime import datetime, timedelta, timezone

import aiohttp
import httpx
from headwater_client import (
    AsyncHeadwater,
    Cancellation,
    Cancelled,
    Headwater,
    HeadwaterError,
    RetryAfter,
    StateDefinition,
    drain_answers,
    finish_interrupted,
    stop_answer,
    update_all,
    write_answer,
    write_scopes,
)
from headwater_client._http import Request, Response
from headwater_client._http.forms import has_form

JSON = "application/json"
MAX_LINE_BYTES = 64 << 20
EVENTS = StateDefinition(
    name="events", version=1, initial=list, fold=lambda seen, new: [*seen, new]
)
clients = {}
handles = {}
caller = ContextVar("caller", default=None)
output = threading.Lock()
EPOCH = datetime.fromtimestamp(0, timezone.utc)
MICROSECOND = timedelta(microseconds=1)


def reply(**line):
    with output:
        print(json.dumps(line), flush=True)


def authorize(request):
    if token := caller.get():
        request.headers["Authorization"] = f"Bearer {token}"
    return request


async def slow_token():
    return await asyncio.sleep(random.uniform(0, 0.02), caller.get())


async def result(value):
    return await value if inspect.isawaitable(value) else value


def complete(coroutine):
    """The result of a coroutine that never suspends."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a blocking operation has suspended")


class Operation:
    """One request. Its members are attributes, which are None if they are missing."""

    def __init__(self, request):
        self.request = request

    def __getattr__(self, name):
        return self.request.get(name)

    async def respond(self):
        caller.set(self.caller)
        try:
            reply(id=self.id, value=await getattr(self, f"do_{self.op}")())
        except (Exception, asyncio.CancelledError) as error:
            status, code = getattr(error, "status", None), getattr(error, "code", None)
            reply(id=self.id, error={"status": status, "code": code, "detail": repr(error)})

    @property
    def headwater(self):
        return clients[self.client]

    @property
    def stream(self):
        return self.headwater.stream(self.path, self.content_type or JSON)

    @property
    def subscribed(self):
        return self.headwater.bucket(self.bucket).subscription(self.subscription)

    def handle_of(self, path):
        handle = self.headwater.stream(path).state(
            EVENTS, create=bool(self.create), snapshot_every=self.snapshot_every
        )
        return handles.setdefault((self.client, path), handle)

    def incoming(self):
        return [base64.b64decode(each) if self.content_type else each for each in self.messages]

    def outgoing(self, messages):
        return [base64.b64encode(each).decode() if self.content_type else each for each in messages]

    async def collect(self, items):
        collected = []

        async def add(item):
            collected.append(item)

        await self.each(items, add)
        return collected

    async def do_client(self):
        options = {"headers": self.headers}
        if not (self.default_cache or self.per_caller in ("token", "slow token")):
            options["cache_token"] = True
        if self.multiplex is not None:
            options["multiplex"] = self.multiplex
        if self.retry_for_ms is not None:
            options["retry_for"] = self.retry_for_ms / 1000
        if self.timeout_ms is not None:
            options["timeout"] = self.timeout_ms / 1000
        token = self.fetch_token if self.token_url else self.token
        if self.per_caller == "token":
            token = caller.get
        elif self.per_caller == "slow token":
            token = slow_token
        elif self.per_caller == "http":
            token, options["http"] = None, self.http_class(auth=authorize)
        clients[self.client] = self.client_class(self.url, token, **options)

    async def do_forget_token(self):
        self.headwater.forget_token()

    async def do_fits(self):
        responses = [
            Response(each["status"], httpx.Headers(each["headers"]), each["body"].encode())
            for each in self.responses
        ]
        return [has_form(Request(self.method, self.path), response) for response in responses]

    async def do_create(self):
        await result(self.stream.create(attrs=self.attrs, if_missing=bool(self.if_missing)))

    async def do_append(self):
        options = {"key": self.key, "expect_offset": self.expect_offset}
        return (await result(self.stream.append(*self.incoming(), **options))).offset

    async def do_append_each(self):
        async def status_of(call):
            part = type(self)(self.request | call)
            caller.set(part.caller)
            try:
                await (part.stream.close() if part.close else part.do_append())
            except HeadwaterError as error:
                return error.status or 0

        return await asyncio.gather(*map(status_of, self.calls))

    async def do_write(self):
        writer = self.stream.writer(producer=self.producer and (self.producer, self.epoch or 1))
        for message in self.incoming():
            await result(writer.append(message))
            await self.pause()
        await result(writer.flush())
        return {"offset": writer.offset, "incarnation": writer.incarnation}

    async def do_unsent(self):
        writer = self.stream.writer()
        for message in self.incoming():
            await result(writer.append(message))
        reply(id=self.id, item="queued")
        with suppress(HeadwaterError):
            await result(writer.flush())
        return self.outgoing(writer.unsent())

    async def do_read(self):
        options = {"last": self.last, "since_ms": self.since_ms, "times": bool(self.times)}
        options |= {"record": self.record, "before": self.before, "skip_gaps": self.skip_gaps}
        batches = await self.collect(self.stream.read(self.offset or "-1", **options))
        return {
            "messages": [each for batch in batches for each in self.outgoing(batch.messages)],
            "times": [each for batch in batches for each in batch.times or []],
            "batches": [
                {
                    "record": batch.record,
                    "count": len(batch.messages),
                    "offset": batch.offset,
                    "up_to_date": batch.up_to_date,
                    "gap": bool(batch.gap),
                }
                for batch in batches
            ],
        }

    async def do_follow(self):
        async def show(batch):
            item = {"messages": self.outgoing(batch.messages), "gap": bool(batch.gap)}
            reply(id=self.id, item=item | {"record": batch.record})
            await self.pause()

        options = {"record": self.record, "skip_gaps": self.skip_gaps, "retry_for": math.inf}
        await self.each(self.stream.follow(self.offset or "-1", **options), show)

    async def do_changes(self):
        async def show(changes):
            reply(id=self.id, item=[each.stream_id for each in changes.streams] + changes.deleted)

        await self.each(self.headwater.bucket(self.bucket).changes(retry_for=math.inf), show)

    async def do_changes_by_attr(self):
        async def show(changes):
            streams = {each.stream_id: each.attrs for each in changes.streams}
            item = {name: getattr(changes, name) for name in ("complete", "unmatched", "deleted")}
            reply(id=self.id, item={**item, "streams": streams})

        options = {"attr": self.attr, "prefix": self.prefix, "attrs": True, "retry_for": math.inf}
        await self.each(self.headwater.bucket(self.bucket).changes(**options), show)

    async def do_state_update(self):
        def decide(state):
            reply(id=self.id, item=state)
            return self.messages

        handle = self.handle_of(self.path)
        handle = handle.with_lease(self.lease) if self.lease else handle
        return (await result(handle.update(decide, key=self.key))).state

    async def do_state_update_all(self):
        def decide(states):
            reply(id=self.id, item=states)
            return self.events if self.limit is None or len(states[0]) < self.limit else []

        accounts = list(map(self.handle_of, self.paths))
        updated = await result(update_all(accounts, decide, key=self.key))
        return {
            "duplicate": updated.duplicate,
            "states": [each.state for each in updated.results],
            "events": [each.events for each in updated.results],
        }

    async def do_state_follow(self):
        async def show(loaded):
            reply(id=self.id, item=loaded.state)

        await self.each(self.handle_of(self.path).follow(retry_for=math.inf), show)

    async def do_project(self):
        async def show(batch):
            item = {"stream": batch.stream_id, "messages": batch.messages}
            if batch.deleted or batch.replaced:
                item["change"] = "deleted" if batch.deleted else "replaced"
            reply(id=self.id, item=item)

        batches = self.headwater.bucket(self.bucket).follow(
            prefix=self.prefix or "",
            deletions=bool(self.deletions),
            retry_for=math.inf,
            on_caught_up=lambda: reply(id=self.id, item="caught_up"),
        )
        await self.each(batches, show)

    async def do_fork(self):
        await result(self.stream.fork(self.to, self.offset))

    async def do_close(self):
        await result(self.stream.close())

    async def do_delete(self):
        options = {"expect_offset": self.expect_offset} if "expect_offset" in self.request else {}
        await result(self.stream.delete(**options))

    async def do_head(self):
        return (await result(self.stream.head())).offset

    async def do_link(self):
        return (await result(self.stream.link())).url

    async def do_bootstrap(self):
        batches = await self.collect(self.stream.read(bootstrap=True, skip_gaps=self.skip_gaps))
        return batches[0].snapshot and batches[0].snapshot.decode()

    async def do_publish_snapshot(self):
        await result(self.stream.publish_snapshot(self.offset, self.snapshot.encode()))

    async def do_retain(self):
        await result(self.stream.retain(self.offset))

    async def do_set_rule(self):
        await result(self.stream.set_retention_rule(self.rule))

    async def do_create_bucket(self):
        await result(self.headwater.bucket(self.bucket).create())

    async def do_delete_bucket(self):
        await result(self.headwater.bucket(self.bucket).delete())

    async def do_list(self):
        entries = await self.collect(self.headwater.bucket(self.bucket).list())
        return [entry.stream_id for entry in entries]

    async def do_attrs(self):
        return await result(self.stream.attrs())

    async def do_merge_attrs(self):
        await result(self.stream.merge_attrs(self.attrs))

    async def do_set_attrs(self):
        await result(self.stream.set_attrs(self.attrs))

    async def do_answer(self):
        return await result(write_answer(self.stream, self.model()))

    async def do_write_scopes(self):
        async def load():
            return json.loads(await result(self.fetch(self.load_url)))

        await result(write_scopes(self.stream, self.handler(load)))

    async def do_stop_answer(self):
        await result(stop_answer(self.stream))

    async def do_finish_interrupted(self):
        bucket = self.headwater.bucket(self.bucket)
        await result(finish_interrupted(bucket, self.prefix, silence=self.limit_ms / 1000))

    async def do_drain_answers(self):
        bucket = self.headwater.bucket(self.bucket)
        await result(drain_answers(bucket, timeout=self.limit_ms / 1000))

    async def do_subscribe(self):
        names = ["pattern", "pool", "start", "wake_stream", "webhook_url", "lease_ms"]
        await result(self.subscribed.create(**{name: self.request.get(name) for name in names}))

    async def do_unsubscribe(self):
        await result(self.subscribed.delete())

    async def do_pause(self):
        await result(self.subscribed.pause())

    async def do_seek(self):
        await result(self.subscribed.seek({self.request["stream"]: self.offset}))

    async def do_link_stream(self):
        await result(self.subscribed.link(self.request["stream"]))

    async def do_unlink_stream(self):
        await result(self.subscribed.unlink(self.request["stream"]))

    async def do_work(self):
        await result(self.subscribed.work(**self.processing()))

    async def do_work_on_pools(self):
        await result(self.headwater.pools(self.subscription).work(**self.processing()))

    async def do_process_webhook(self):
        wake = await result(self.headwater.verify_webhook(self.body, self.signature))
        await result(self.subscribed.process(wake, **self.processing()))

    def processing(self):
        failures = [RuntimeError("the first call fails")] if self.fail_once else []

        async def handle(stream_id, batch):
            if failures:
                raise failures.pop()
            if self.op == "work_on_pools":
                stream_id = f"{batch.bucket}/{stream_id}"
            item = {"stream": stream_id, "messages": self.outgoing(batch.messages)}
            if batch.alarm:
                item["alarm"] = (batch.alarm - EPOCH) // timedelta(milliseconds=1)
            reply(id=self.id, item=item)
            for key in map(str, [item["alarm"]] if batch.alarm else batch.messages):
                if key in (self.alarms or {}):
                    micros = self.alarms[key]
                    batch.set_alarm(None if micros is None else EPOCH + micros * MICROSECOND)
            if self.fail_at is not None and self.fail_at in batch.messages:
                delay_ms = self.retry_after_ms
                raise RetryAfter(delay_ms / 1000) if delay_ms else ValueError(self.error)
            await self.pause()
            if self.handler_url:
                await result(self.fetch(f"{self.handler_url}/{stream_id}"))

        def report(place, error):
            if self.report_errors:
                reply(id=self.id, item={"error": str(error), "place": place})

        limits = {it: self.request[it] for it in ("concurrency", "max_batch") if it in self.request}
        return {"handler": self.handler(handle), "on_error": report, **limits}

    async def do_verify_webhook(self):
        wake = await result(self.headwater.verify_webhook(self.body, self.signature))
        return [cursor.stream_id for cursor in wake.streams]

    async def do_create_key(self):
        key = await result(self.headwater.create_key(self.scopes, label=self.label))
        return {"id": key.key_id, "token": key.token}

    async def do_list_keys(self):
        return [key.label for key in await self.collect(self.headwater.list_keys())]

    async def do_revoke_key(self):
        await result(self.headwater.revoke_key(self.key_id))


class BlockingOperation(Operation):
    client_class = Headwater
    http_class = httpx.Client

    def start(self):
        self.cancellation, self.is_cancelled = Cancellation(), threading.Event()
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        with self.cancellation:
            complete(self.respond())

    def cancel(self):
        self.cancellation.cancel()
        self.is_cancelled.set()

    async def pause(self):
        if self.pause_ms and self.is_cancelled.wait(self.pause_ms / 1000):
            raise Cancelled

    async def each(self, items, function):
        with closing(items):
            for item in items:
                await function(item)

    def handler(self, function):
        return lambda *arguments: complete(function(*arguments))

    def model(self):
        for token in self.tokens:
            complete(self.pause())
            yield token
        if self.silent:
            threading.Event().wait()

    def fetch_token(self):
        return self.fetch(self.token_url)

    def fetch(self, url):
        try:
            response = urllib.request.urlopen(url)
        except urllib.error.HTTPError as error:
            if (response := error).status == 500:
                raise
        with response:
            return response.read().decode()


class AsyncOperation(Operation):
    client_class = AsyncHeadwater
    http_class = httpx.AsyncClient

    def start(self):
        self.task = asyncio.create_task(self.respond())

    def cancel(self):
        # The task has to start first, or it would not reply.
        asyncio.get_running_loop().call_soon(self.task.cancel)

    async def pause(self):
        if self.pause_ms:
            await asyncio.sleep(self.pause_ms / 1000)

    async def each(self, items, function):
        async with aclosing(items):
            async for item in items:
                await function(item)

    def handler(self, function):
        return function

    async def model(self):
        for token in self.tokens:
            await self.pause()
            yield token
        if self.silent:
            await asyncio.Event().wait()

    async def fetch_token(self):
        return await self.fetch(self.token_url)

    async def fetch(self, url):
        async with aiohttp.request("GET", url) as response:
            if response.status == 500:
                raise RuntimeError("the endpoint has failed")
            return await response.text()


def dispatch(kind, operations, line):
    request = json.loads(line)
    if request["op"] == "cancel":
        operations[request["target"]].cancel()
    else:
        operations[request["id"]] = kind(request)
        operations[request["id"]].start()


def serve_blocking():
    operations = {}
    for line in sys.stdin:
        dispatch(BlockingOperation, operations, line)
    for client in clients.values():
        client.close()


async def serve_async():
    operations, lines = {}, asyncio.StreamReader(MAX_LINE_BYTES)
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    async for line in lines:
        dispatch(AsyncOperation, operations, line)
    await asyncio.gather(*(client.close() for client in clients.values()))


if __name__ == "__main__":
    {"blocking": serve_blocking, "async": lambda: asyncio.run(serve_async())}[sys.argv[1]]()
