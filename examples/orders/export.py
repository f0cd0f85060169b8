import json
import sys

import duckdb
from headwater_client import Headwater

bucket = Headwater("http://127.0.0.1:4437").bucket("demo")
db = duckdb.connect("orders.duckdb")
db.execute("""CREATE TABLE IF NOT EXISTS events
    (stream TEXT, next_offset TEXT, incarnation TEXT, time TIMESTAMP, event JSON)""")
saved = db.execute("""SELECT stream, max(next_offset), arg_max(incarnation, next_offset)
    FROM events GROUP BY stream""")
positions = {row[0]: row[1:] for row in saved.fetchall()}

for batch in bucket.follow(prefix="order-", positions=positions, deletions=True,
                           times=True, skip_inherited=True, on_caught_up=sys.exit):
    if batch.deleted or batch.replaced:
        db.execute("DELETE FROM events WHERE stream = ?", [batch.stream_id])
    events = [json.dumps(event) for event in batch.messages]
    db.execute("INSERT INTO events SELECT ?, ?, ?, epoch_ms(unnest(?::BIGINT[])), unnest(?)",
               [batch.stream_id, batch.offset, batch.incarnation, batch.times, events])
