"""The parsers of events, frames and JSON, with seeded inputs."""

import json
import math
import random
from contextlib import nullcontext
from datetime import datetime, timezone
from itertools import pairwise

import pytest
from headwater_client import HeadwaterError
from headwater_client._messages import (
    FrameParser,
    content_to_json,
    frames_as_array,
    from_json,
    join_frames,
)
from headwater_client._read.events import EventParser

VALUES = [0, -1.5, 2**64, -(10**40), 1e300, None, True, "", "ü\n\0", "\ud83d", [], {"a": [{}]}]


@pytest.mark.parametrize("line_end", [b"\n", b"\r\n", b"\r"])
def test_events_do_not_depend_on_line_ends_or_chunks(line_end):
    lines = [b": comment", b"", b"event: a", b"data:1", b"", b"data:[2,", b"data: 3]", b"", b""]
    body = line_end.join([*lines, b"data:cut", b""])
    chance = random.Random(1)
    for count in range(len(body)):
        cuts = [0, *sorted(chance.sample(range(1, len(body)), count)), len(body)]
        parser = EventParser()
        chunks = [body[start:end] for start, end in pairwise(cuts)]
        assert [data for chunk in chunks for data in parser.feed(chunk)] == [b"1", b"[2,\n 3]"]


@pytest.mark.parametrize("size", [1, 2, 3, 5, 11, 1000])
def test_a_frame_is_returned_with_its_last_byte(size):
    frames = [b"", b"a", b"\0" * 300, b"", b"", b"last"]
    body, parser, found = join_frames(frames), FrameParser(), []
    ends = [len(join_frames(frames[: index + 1])) for index in range(len(frames))]
    for start in range(0, len(body), size):
        found += parser.feed(body[start : start + size])
        fed = min(start + size, len(body))
        assert found == frames[: sum(end <= fed for end in ends)]
        with nullcontext() if fed in ends else pytest.raises(HeadwaterError, match="inside"):
            parser.end()


def test_frames_become_an_array_unless_they_are_cut_inside_a_message():
    chance = random.Random(2)
    for _ in range(20):
        values = chance.choices([*VALUES, "x" * 300], k=chance.randrange(6))
        frames = list(map(content_to_json, values))
        body = join_frames(frames)
        counts = {len(join_frames(frames[:count])): count for count in range(len(frames) + 1)}
        for size in range(len(body) + 1):
            if size in counts:
                assert from_json(frames_as_array(body[:size])) == values[: counts[size]]
            else:
                with pytest.raises(HeadwaterError, match="inside a message"):
                    frames_as_array(body[:size])


@pytest.mark.parametrize("text", [*map(json.dumps, VALUES), "1e999", "-0.0", '{"a":1,"a":2}'])
def test_json_has_the_values_of_the_standard_library(text):
    assert repr(from_json(text.encode())) == repr(json.loads(text))


def test_only_what_json_can_hold_is_written():
    cycle = []
    cycle.append(cycle)
    for value in (math.nan, math.inf, (-math.inf,), 10**5000, cycle):
        with pytest.raises(ValueError):
            content_to_json({"a": [None, value]})
    for value in ({1}, b"a", {b"a": 1}):
        with pytest.raises(TypeError):
            content_to_json([value])
    form = type("Form", (dict,), {"items": lambda _: [("a", "last")]})(a=["first", "last"])
    assert content_to_json([form]) == b'[{"a":"last"}]'
    moment = datetime(2027, 1, 1, tzinfo=timezone.utc)
    assert content_to_json({1: (moment,)}) == b'{"1":["2027-01-01T00:00:00+00:00"]}'
