"""usage: python_program.py store|resume URL

`store` runs with a released Python package, and `resume` with today's.
"""

import sys

from headwater_client import Headwater, HeadwaterError

mode, url = sys.argv[1:]
shop = Headwater(url).bucket("shop")
order = shop.stream("order-1")
text = shop.stream("text", "text/plain; charset=utf-8")


def add(due, amount):
    return due + amount


def store():
    shop.create()
    order.create(attrs={"customer": "Zoë"}, ttl_seconds=3600)
    with order.writer(producer=("job", 1)) as writer:
        writer.append(30)
        writer.append(12)
    offset = order.head().offset
    order.append(-2, expect_offset=offset, key="coupon ü")
    assert order.update(0, add, lambda due: [-due]) == 0
    order.publish_snapshot(offset, b"42")
    order.retain(offset)
    text.create()
    text.append("paid")
    text.close(".")
    assert [message for batch in text.follow() for message in batch.messages] == [b"paid", b"."]
    assert len(next(shop.changes()).streams) == 2


def resume():
    assert order.append(-2, key="coupon ü").duplicate
    with order.bootstrap() as start:
        assert (start.snapshot, list(start.messages)) == (b"42", [-2, -40])
    assert order.update(0, add, lambda _due: [7], restore=int) == 7
    try:
        with order.writer(producer=("job", 0)) as writer:
            writer.append(0)
    except HeadwaterError as error:
        assert error.code == "PRODUCER_FENCED", error
    else:
        raise AssertionError("an older epoch was accepted")
    assert [entry.attrs for entry in shop.list(prefix="order", attrs=True)] == [{"customer": "Zoë"}]
    assert [message for batch in text.read() for message in batch.messages] == [b"paid", b"."]


{"store": store, "resume": resume}[mode]()
