"""A worker that counts the log messages of each job once, in `counts.db`: python count.py"""

import os
import sqlite3

from streamkeeper.streams import Subscription, WorkBatch, work

BASE = os.environ.get("STREAM_URL", "http://localhost:4437/v1/stream")

database = sqlite3.connect("counts.db")
database.execute("CREATE TABLE IF NOT EXISTS counts (stream TEXT PRIMARY KEY, last INT, total INT)")


def count(stream: str, batch: WorkBatch) -> None:
    # A batch may arrive twice. One transaction stores the total and the last number in it.
    with database:
        database.execute("INSERT OR IGNORE INTO counts VALUES (?, 0, 0)", [stream])
        database.executemany(
            "UPDATE counts SET last = :n, total = total + 1 WHERE stream = :stream AND last < :n",
            [{"stream": stream, "n": message["n"]} for message in batch.messages],
        )
    [total] = database.execute("SELECT total FROM counts WHERE stream = ?", [stream]).fetchone()
    print(f"{stream}: {total} messages", flush=True)


logs = Subscription(pattern="jobs/log/**", start="-1")
work(f"{BASE}/__ds/subscriptions/count", count, create=logs)
