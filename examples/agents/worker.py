"""A worker that answers each question of `agents/NAME/inbox` in `agents/NAME/output`."""

import os
from contextlib import suppress

from model import generate

from streamkeeper.streams import Failed, Skipped, Subscription, WorkBatch, work

BASE = os.environ.get("STREAM_URL", "http://localhost:4437/v1/stream")


def answer(inbox: str, batch: WorkBatch) -> None:
    [question] = batch.messages
    log(f"{inbox}: attempt {batch.attempt} at {question['text']!r}")
    # The worker flushes this writer before it acknowledges the question.
    output = batch.open_writer(inbox.removesuffix("inbox") + "output")
    # `count` is the number of messages that earlier attempts at this question have stored.
    if output.count:
        output.append({"type": "restart", "question": question["id"]})
    # If the model fails, this loop raises its error, and the question is tried again later.
    for text in generate(question["text"]):
        output.append({"type": "text", "question": question["id"], "text": text})
    output.append({"type": "end", "question": question["id"]})


def log(text: str) -> None:
    print(f"[pid {os.getpid()}] {text}", flush=True)


def log_event(event: Failed | Skipped) -> None:
    if isinstance(event, Failed):
        log(f"{event.stream}: {event.error}; next attempt in {event.pause:g} s")
    else:
        log(f"{event.stream}: unanswered questions were removed")


with suppress(KeyboardInterrupt):
    work(
        f"{BASE}/__ds/subscriptions/agents",
        answer,
        create=Subscription(pattern="agents/*/inbox", start="-1"),
        single=True,
        concurrency=10,
        lease=5,  # The questions of a killed worker wait this many seconds. The default is 30.
        on_event=log_event,
    )
