"""Reads and writes streams, and continues after any interruption.

    from streamkeeper.streams import follow

    for batch in follow("http://localhost:4437/v1/stream/news"):  # or `async for`
        print(batch.messages)

For pages, the file `static/streams.js` of this package has the same readers, and
`static/writer.js` the writer.
"""

# `_one` and `_many` decide what to request, and turn responses into batches. `_session` adds the
# rules that they share, and `_follower` sends the requests, for both kinds of loop. A reader
# moves its offset only together with the data before it, so a connection may break at any byte.

from ._errors import StreamError, StreamErrorCode
from ._follower import Follower
from ._functions import follow, follow_many
from ._types import Batch, Status, Update, Updates
from ._worker.function import work
from ._worker.values import Failed, RetryAfter, Skipped, Subscription, WorkBatch
from ._writer.append import append
from ._writer.function import open_writer
from ._writer.once import Appended
from ._writer.writer import AsyncWriter, Writer

__all__ = [
    "Appended",
    "AsyncWriter",
    "Batch",
    "Failed",
    "Follower",
    "RetryAfter",
    "Skipped",
    "Status",
    "StreamError",
    "StreamErrorCode",
    "Subscription",
    "Update",
    "Updates",
    "WorkBatch",
    "Writer",
    "append",
    "follow",
    "follow_many",
    "open_writer",
    "work",
]
