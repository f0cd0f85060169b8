"""Two copies of the guide's projection write to one database, as during a deploy."""

import runpy
import sqlite3
from contextlib import closing
from types import SimpleNamespace

import pytest
from test_projection import EXAMPLE


class Stopped(Exception):
    """Ends the example's endless loop."""


@pytest.mark.parametrize("later", [[], ["paid"]], ids=["the same batch", "a longer batch"])
def test_each_event_counts_once_if_another_copy_comes_first(client, name, tmp_path, later):
    example = runpy.run_path(str(EXAMPLE))
    bucket = client.bucket(name)
    bucket.create()
    order = bucket.stream("order-1")
    order.create()
    order.append({"type": "placed", "item": "Lamp", "cents": 1})

    def run_copy(before_first_batch):
        """Runs until it has processed the order's last event."""

        def follow(**options):
            with closing(bucket.follow(**options)) as batches:
                for batch in batches:
                    while before_first_batch:
                        before_first_batch.pop()()
                    yield batch
                    if batch.offset == order.head().offset:
                        raise Stopped

        with closing(sqlite3.connect(tmp_path / "orders.db")) as db:
            db.executescript(example["SCHEMA"])
            with pytest.raises(Stopped):
                example["project"](SimpleNamespace(follow=follow), db)
            return db.execute("SELECT status FROM orders").fetchall(), db.total_changes

    def overtake():
        for kind in later:
            order.append({"type": kind})
        run_copy([])
        order.append({"type": "shipped"})

    # The overtaken copy writes only the last event and its position.
    assert run_copy([overtake]) == ([("shipped",)], 2)
