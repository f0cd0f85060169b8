"""What only Python has of record numbers. The scenarios test the ranges."""

import math
from dataclasses import replace

import pytest


def test_batches_have_a_record_that_comparisons_ignore(client):
    bucket = client.bucket("records")
    bucket.create()
    stream = bucket.stream("a")
    stream.create()
    stream.append(0, 1, 2)
    (batch,) = stream.read(last=2, before=math.inf)
    assert (batch.record, batch.messages) == (1, [1, 2])
    assert batch == replace(batch, record=None)
    assert [batch.record for batch in stream.read(bootstrap=True)] == [None]
    assert next(bucket.follow()).record == 0


@pytest.mark.parametrize(
    "arguments",
    [
        {"last": 1, "record": 1},
        {"offset": "now", "before": 1},
        {"since_ms": 0, "before": 1},
        {"last": 1, "before": 1, "bootstrap": True},
        {"last": 1, "before": -1},
        {"last": 1.5, "before": 1},
    ],
)
def test_unfit_arguments_are_refused(client, arguments):
    with pytest.raises(ValueError):
        next(client.stream("demo/missing").read(**arguments))
