"""A table of all orders in SQLite, which continues after a crash."""

import os
import sqlite3

from headwater_client import Bucket, BucketBatch, Headwater

SCHEMA = """
PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, item TEXT, cents INTEGER, status TEXT);
CREATE TABLE IF NOT EXISTS positions (id TEXT PRIMARY KEY, offset TEXT, incarnation TEXT);
"""


def project(bucket: Bucket, db: sqlite3.Connection) -> None:
    positions = {row[0]: row[1:] for row in db.execute("SELECT * FROM positions")}
    for batch in bucket.follow(prefix="order-", positions=positions, deletions=True):
        with db:  # one transaction
            apply(batch, db)


def apply(batch: BucketBatch, db: sqlite3.Connection) -> None:
    order = batch.stream_id
    if batch.deleted or batch.replaced:
        db.execute("DELETE FROM orders WHERE id = ?", [order])
        db.execute("DELETE FROM positions WHERE id = ?", [order])
    for event in batch.messages:
        if event["type"] == "placed":
            row = [order, event["item"], event["cents"]]
            db.execute("INSERT INTO orders VALUES (?, ?, ?, 'placed')", row)
        else:
            db.execute("UPDATE orders SET status = ? WHERE id = ?", [event["type"], order])
    if not batch.deleted:
        position = [order, batch.offset, batch.incarnation]
        db.execute("REPLACE INTO positions VALUES (?, ?, ?)", position)


if __name__ == "__main__":
    database = sqlite3.connect("orders.db")
    database.executescript(SCHEMA)
    client = Headwater(os.getenv("STREAM_URL", "http://127.0.0.1:4437"), os.getenv("STREAM_KEY"))
    project(client.bucket("demo"), database)
