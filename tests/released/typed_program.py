"""The types on which programs of the newest release rely. sdk/python/test-released checks them.

`assert_type` also notices a type that has become `Any`, which an example seldom does.
"""

from typing import Any, Literal, assert_type

import headwater_client as hw


def results(stream: hw.Stream) -> None:
    assert_type(stream.head().offset, str)
    assert_type(stream.head().closed, bool)
    assert_type(stream.head().incarnation, str | None)
    assert_type(stream.append(1).offset, str)
    assert_type(stream.append(1).duplicate, bool)
    assert_type(stream.attrs(), dict[str, Any])
    assert_type(stream.link().token, str | None)
    for batch in stream.follow():
        assert_type(batch.messages, list[Any])
        assert_type(batch.offset, str)
        assert_type(batch.gap, hw.Gap | None)
    with stream.bootstrap() as start:
        assert_type(start.snapshot, bytes | None)


def listings(bucket: hw.Bucket, wake: hw.Wake) -> None:
    assert_type([entry.stream_id for entry in bucket.list()], list[str])
    assert_type(next(bucket.changes()).streams, list[hw.StreamEntry])
    assert_type([cursor.tail_offset for cursor in wake.streams], list[str])


def states(stream: hw.Stream, definition: hw.StateDefinition[int]) -> None:
    assert_type(definition.name, str | None)
    assert_type(definition.version, int)
    assert_type(definition.initial, Any)
    assert_type(definition.fold(0, 1), int)
    assert_type(definition.decode(1), int)
    handle = stream.state(definition)
    assert_type(handle.load().state, int)
    assert_type(handle.update(lambda total: [total + 1]), hw.Updated[int])
    assert_type(next(handle.follow()), hw.Loaded[int])


async def answers(bucket: hw.AsyncBucket) -> None:
    assert_type(await hw.write_answer(bucket.stream("a"), ["a"]), Literal["complete", "stopped"])
    run = await hw.AsyncRunStore(bucket).start("a", [1])
    assert_type(await run.wait(), hw.EndReason)
    assert_type(await anext(run.follow()), hw.RunEvent | hw.RunEnd)
