"""Runs `work` for the trials: `worker_adapter.py sync|async OPTIONS`. sdk/js/test/worker/README.md
has the contract.
"""

import asyncio
import json
import os
import signal
import sys
import threading
import time
from pathlib import Path

from streamkeeper.streams import Skipped, StreamError, Subscription, work

given = json.loads(sys.argv[2])
printing = threading.Lock()


class Aborted(BaseException):
    pass


ABORTS = (Aborted, SystemExit, asyncio.CancelledError)


def show(type, **members):
    with printing:
        sys.stdout.write(json.dumps({"type": type, **members}) + "\n")
        sys.stdout.flush()


class Plain:
    """Its coroutines never suspend, so a plain handler can share `perform`."""

    @staticmethod
    async def sleep(batch, seconds):
        Plain.wait(batch, seconds)

    @staticmethod
    def wait(batch, seconds):
        if batch.lost.wait(seconds):
            # A step that ignores the abort must not spin.
            time.sleep(0.01)
            raise Aborted

    @staticmethod
    async def result(value):
        return value


class Async:
    @staticmethod
    def sleep(batch, seconds):
        return asyncio.sleep(seconds)

    @staticmethod
    def result(awaitable):
        return awaitable


async def wait_for_gate(form, batch, step):
    while not os.access(step["gate"], os.F_OK):
        try:
            await form.sleep(batch, 0.01)
        except ABORTS:
            if not step.get("deaf"):
                raise


async def perform(form, batch, message):
    written = None
    for step in message.get("steps", [message]):
        if "wait" in step:
            await form.sleep(batch, step["wait"] / 1000)
        if "gate" in step:
            await wait_for_gate(form, batch, step)
        if batch.attempt <= step.get("fail", 0):
            raise RuntimeError(f"failure {batch.attempt}")
        if step.get("crash"):
            os.kill(os.getpid(), signal.SIGKILL)
        if "write" in step:
            output = await form.result(batch.open_writer(step["write"]))
            written = output.count if written is None else written
            while written < step["tokens"]:
                token = {"n": message.get("n"), "i": written, "by": given.get("name")}
                token = {name: value for name, value in token.items() if value is not None}
                await form.result(output.append(token))
                written += 1


async def handle_async(stream, batch, form=Async):
    offsets = {"startOffset": batch.start_offset, "offset": batch.offset, "attempt": batch.attempt}
    messages = batch.messages if batch.kind == "messages" else []
    text = "" if batch.kind == "messages" else batch.text
    show("begin", stream=stream, messages=messages, text=text, **offsets)
    for message in messages:
        try:
            await perform(form, batch, message)
        except ABORTS as abort:
            show("aborted", stream=stream)
            if message.get("quiet"):
                return
            if isinstance(abort, Aborted):
                raise RuntimeError("aborted") from None
            raise
    show("end", stream=stream, messages=messages)


def handle(stream, batch):
    list(handle_async(stream, batch, Plain).__await__())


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
    options["create"] = Subscription(
        pattern=create["pattern"],
        lease=create["lease"] / 1000 if "lease" in create else None,
        start=create.get("from"),
    )
for name in given.keys() & {"name", "concurrency", "single", "exclusive"}:
    options[name] = given[name]
for name, option in {"grace": "grace", "lease": "lease", "retryPause": "retry_pause"}.items():
    if name in given:
        options[option] = given[name] / 1000
if "pageSize" in given:
    options["page_size"] = given["pageSize"]
if "keyFile" in given:
    options["headers"] = lambda: {"Authorization": f"Bearer {Path(given['keyFile']).read_text()}"}

try:
    if sys.argv[1] == "async":
        asyncio.run(work(given["url"], handle_async, **options))
    else:
        work(given["url"], handle, **options)
except StreamError as error:
    show("error", code=error.code, message=str(error))
finally:
    show("stopped")
