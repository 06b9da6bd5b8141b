"""Streamed AI answers that survive reloads, restarts and other workers, stored in Streamkeeper.

    app.add_middleware(streamkeeper.ResumableMiddleware)

    await streamkeeper.keep(request, name)           # in the handler that streams the answer
    return await streamkeeper.resume(request, name)  # serves it again, in any worker
    await streamkeeper.stop(name)                    # ends it, in any worker

The functions use the server of `STREAM_URL` and the key of `STREAM_AUTH`. `Answers` has them as
methods, with options.
"""

from ._answers.answers import Answers, Status
from ._answers.asgi.middleware import ResumableMiddleware
from ._answers.database import HistoryStore
from ._answers.errors import AnswerError, ErrorCode, IncompleteAnswer
from ._answers.events import Format, Reason
from ._answers.functions import (
    delete,
    keep,
    load,
    resume,
    resume_body,
    status,
    stop,
    sync_delete,
    sync_keep,
    sync_load,
    sync_resume,
    sync_resume_body,
    sync_shutdown,
    sync_status,
    sync_stop,
    sync_writer,
    writer,
)
from ._answers.hook import End
from ._answers.merge import merge_answer, merge_question
from ._answers.names import Name
from ._answers.responses import AsgiRequest, WsgiRequest
from ._answers.running import shutdown
from ._answers.sign import sign
from ._answers.sync.writer import SyncRun, SyncWriter
from ._answers.writer import Run, Writer
from ._test_server import TestServer, binary_path
from ._version import __version__ as __version__

__all__ = [
    "AnswerError",
    "Answers",
    "AsgiRequest",
    "End",
    "ErrorCode",
    "Format",
    "HistoryStore",
    "IncompleteAnswer",
    "Name",
    "Reason",
    "ResumableMiddleware",
    "Run",
    "Status",
    "SyncRun",
    "SyncWriter",
    "TestServer",
    "Writer",
    "WsgiRequest",
    "binary_path",
    "delete",
    "keep",
    "load",
    "merge_answer",
    "merge_question",
    "resume",
    "resume_body",
    "shutdown",
    "sign",
    "status",
    "stop",
    "sync_delete",
    "sync_keep",
    "sync_load",
    "sync_resume",
    "sync_resume_body",
    "sync_shutdown",
    "sync_status",
    "sync_stop",
    "sync_writer",
    "writer",
]
