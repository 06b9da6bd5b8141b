"""Takes a claimed run, calls the application's model, and stores its answer."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from ..._answers.application import own_resources
from ..._answers.errors import AnswerError
from ..._answers.recorder import Recorder
from ..._answers.store.stream import Incarnation
from ..._client.tasks import spawn
from .._json import copy_of, is_equal
from .._records import Record, is_turn, mark_unexplained, prompt_of
from .._types import Answer, Ending, Job, Message, Turn
from .address import Address
from .cache import History
from .history import read_history
from .http import FULL
from .log import find, read_log, status_of
from .runs import delete_run, end_run, read_run
from .settle import append_end, report_deleted, report_end
from .source import Output, record, resolved
from .tracking import FAREWELL_SECONDS


def turn_of(chat: Address, turn: Record, prompt: list[Message], job: Job) -> Turn:
    """The application's view of a turn. It may change its messages."""
    messages = copy_of(prompt)
    body = job.get("body", {})
    tools = list(job.get("browserTools", ()))
    return Turn(turn["kind"], messages, body, list(chat.name), turn["run"], turn["reply"], tools)


async def write(
    chat: Address,
    history: History,
    run: Incarnation,
    job: Job,
    answer: Answer,
    *,
    is_job: bool = False,
    is_opened: bool = False,
) -> Ending | None:
    """Returns the ending when that is in the log, or `None` if the run was taken or has ended.

    The last record of `history` is the turn. With `is_opened`, its claim has opened the run.
    Otherwise the model waits for the first append, which shows that no other job has taken the run.
    """
    turn = history.last
    chat = chat.during(turn)
    run = replace(run, stream=run.stream.retrying())
    model: asyncio.Task[None] | None = None
    recorder = Recorder(run.stream, lambda: model and model.cancel())
    await recorder.begin(run, is_opened=is_opened)
    if recorder.is_aborted:
        await recorder.close()
        return None
    recorder.track(is_job=is_job)
    prompt = prompt_of(chat.format, history.state, turn)
    given = turn_of(chat, turn, mark_unexplained(prompt, history.state), job)
    output = Output(recorder)
    model = spawn(_call(chat, output, answer, given), chat.options.report)
    try:
        # A function that ignores its cancellation must not delay the end.
        await asyncio.wait([recorder.finished])
    except asyncio.CancelledError:
        await recorder.shut_down()
        raise
    if recorder.error:
        chat.options.report(recorder.error)
    how = await _conclude(chat.retrying(), history, recorder, output.metadata)
    await asyncio.wait([model], timeout=FAREWELL_SECONDS)
    return how


async def write_job(chat: Address, job: Job, answer: Answer) -> Ending | None:
    """Writes a queued run."""
    id = job["run"]
    chat = chat.retrying()
    history, incarnation, run = await asyncio.gather(
        read_history(chat), find(chat.run(id)), read_run(chat, id)
    )
    if not (history and is_turn(history.last) and history.last["run"] == id):
        return None
    if not (incarnation and run and run.is_empty):
        return None
    return await write(chat, history, incarnation, job, answer, is_job=True)


async def abandon(chat: Address, history: History, error: Exception) -> None:
    """Reports that a turn has lost its writer, and ends it at once if its run is empty."""
    turn = history.last
    chat = chat.during(turn)
    chat.options.report(error)
    try:
        # A queue may have the job in spite of its error, so a run with data is left to its writer.
        found = await read_run(chat, turn["run"])
        if not found or not found.is_empty or found.has_ended:
            return
        run = await end_run(chat, turn, found, "failed")
        if run and run.has_ended:
            await append_end(chat, history, run, _reason_of(error))
    except AnswerError as cause:
        chat.options.report(cause)


def _reason_of(error: Exception | None) -> str | None:
    return FULL if status_of(error) == 507 else None


async def _call(chat: Address, output: Output, answer: Answer, turn: Turn) -> None:
    recorder = output.recorder
    try:
        with own_resources():
            result = await resolved(answer(turn))
            await record(output, result, chat.format)
            await recorder.close()
            # A response of Starlette runs this task after its body.
            if background := getattr(result, "background", None):
                await background()
    except Exception as error:
        await recorder.close("failed", error)
        raise
    finally:
        await recorder.interrupt()


async def _conclude(
    chat: Address, history: History, recorder: Recorder, metadata: object
) -> Ending:
    id = history.last["run"]
    run = await read_run(chat, id)
    if run:
        is_unreachable = recorder.error is not None and recorder.error.code == "unavailable"
        is_interrupted = is_unreachable or recorder.reason == "interrupted"
        run.give_up("interrupted" if is_interrupted else "failed")
    log = history._replace(tail=replace(history.tail, stream=chat.log))
    settled = await append_end(chat, log, run, _reason_of(recorder.error), metadata)
    if settled.refusal:
        raise settled.refusal
    how: Ending = settled.record["how"]
    if settled.is_appended:
        return how

    # The other worker has seen only the events that were stored before its stop.
    is_reported = run and is_equal(metadata, run.metadata)
    end = None if is_reported else await _read_end(chat, history)
    if end and end["how"] != "done" and metadata is not None:
        await report_end(chat, end, metadata)
    if not await history.tail.exists(chat.options.start_timeout):
        if not end:
            await report_deleted(chat, history.last, metadata)
        # The chat may have been deleted at the moment of the claim.
        await delete_run(chat, id)
    return how


async def _read_end(chat: Address, history: History) -> Record | None:
    """The end that another worker has stored for a turn, if the log still contains it."""
    log = await read_log(chat.log, history.tail.offset)
    found = log.records[0] if log and log.records else None
    return found if found and found.get("end") == history.last["run"] else None
