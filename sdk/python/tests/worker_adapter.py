"""Runs `work` as sdk/js/test/worker/adapter.mjs does: `worker_adapter.py sync|async OPTIONS`."""

import asyncio
import json
import signal
import sys
import time
from pathlib import Path

from streamkeeper.streams import Skipped, StreamError, Subscription, work

given = json.loads(sys.argv[2])
failures = []


def show(type, **members):
    sys.stdout.write(json.dumps({"type": type, **members}) + "\n")
    sys.stdout.flush()


def waits(stream, batch):
    offsets = {"startOffset": batch.start_offset, "offset": batch.offset}
    show("begin", stream=stream, messages=batch.messages, text=batch.text, **offsets)
    for message in batch.messages:
        if "wait" in message:
            yield message["wait"] / 1000
        if len(failures) < message.get("fail", 0):
            failures.append(stream)
            raise RuntimeError(f"failure {len(failures)}")
    show("end", stream=stream, messages=batch.messages)


def handle(stream, batch):
    for seconds in waits(stream, batch):
        time.sleep(seconds)


async def handle_async(stream, batch):
    for seconds in waits(stream, batch):
        await asyncio.sleep(seconds)


def on_event(event):
    if isinstance(event, Skipped):
        show("skipped", stream=event.stream, startOffset=event.start_offset, offset=event.offset)
    else:
        error = getattr(event.error, "code", str(event.error))
        pause = round(1000 * event.pause)
        show("failed", stream=event.stream, error=error, failures=event.failures, pause=pause)


options = {
    "on_event": on_event,
    "on_status": lambda status: show("connected" if status.connected else "disconnected"),
}
if create := given.get("create"):
    lease = create["lease"] / 1000 if "lease" in create else None
    options["create"] = Subscription(create["wakeStream"], create["pattern"], lease=lease)
if "concurrency" in given:
    options["concurrency"] = given["concurrency"]
if "retryPause" in given:
    options["retry_pause"] = given["retryPause"] / 1000
if "keyFile" in given:
    options["headers"] = lambda: {"Authorization": f"Bearer {Path(given['keyFile']).read_text()}"}


async def main():
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    await work(given["url"], handle_async, stop=stop, **options)


try:
    asyncio.run(main()) if sys.argv[1] == "async" else work(given["url"], handle, **options)
except StreamError as error:
    show("error", code=error.code, message=str(error))
finally:
    show("stopped")
