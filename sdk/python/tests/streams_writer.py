"""The adapter of `open_writer` for the trials of sdk/cases/writers.json. With the argument `async`,
it blocks its event loop while it waits for a line.
"""

import asyncio
import json
import os
import sys
from pathlib import Path

from streamkeeper._client import live_route
from streamkeeper.streams import StreamError, open_writer

CONTENT_TYPE = os.environ["CONTENT_TYPE"]
messages = map(str if CONTENT_TYPE == "text/plain" else json.loads, sys.stdin)

if os.environ.get("LIVE") == "eager":
    live_route._OFTEN = 1
    live_route._PAUSE_SECONDS = 0


def opened():
    return open_writer(
        os.environ["STREAM"],
        name="job",
        replay=True,
        content_type=CONTENT_TYPE,
        headers=lambda: {"authorization": f"Bearer {Path(os.environ['TOKEN_FILE']).read_text()}"},
        request_timeout=float(os.environ["REQUEST_SECONDS"]),
    )


def write():
    with opened() as writer:
        for message in messages:
            writer.append(message)


async def write_async():
    async with opened() as writer:
        for message in messages:
            await writer.append(message)


try:
    asyncio.run(write_async()) if sys.argv[1:] == ["async"] else write()
except StreamError as error:
    sys.exit(f"{error}\ncode: {error.code}")
