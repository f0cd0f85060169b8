"""A table of all orders in SQLite, which continues after a crash and can run in two copies."""

import os
import sqlite3

from headwater_client import Bucket, BucketBatch, Headwater

SCHEMA = """
PRAGMA busy_timeout = 60000;
PRAGMA journal_mode = WAL;
PRAGMA synchronous = NORMAL;
CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, item TEXT, cents INTEGER, status TEXT);
CREATE TABLE IF NOT EXISTS positions (id TEXT PRIMARY KEY, offset TEXT, incarnation TEXT);
"""


def project(bucket: Bucket, db: sqlite3.Connection) -> None:
    while True:
        positions = {row[0]: row[1:] for row in db.execute("SELECT * FROM positions")}
        for batch in bucket.follow(prefix="order-", positions=positions, deletions=True):
            end = None if batch.deleted else (batch.offset, batch.incarnation)
            with db:  # one transaction
                db.execute("BEGIN IMMEDIATE")
                query = "SELECT offset, incarnation FROM positions WHERE id = ?"
                saved = db.execute(query, [batch.stream_id]).fetchone()
                if saved == positions.get(batch.stream_id):
                    apply(batch, db)
                elif saved != end:
                    break  # Another copy has saved other events, so continue from its positions.
            positions[batch.stream_id] = end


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
