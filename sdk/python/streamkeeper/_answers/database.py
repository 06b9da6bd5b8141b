"""The history of a chat in the application's database, behind the option `history`."""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Protocol

from .application import in_thread
from .errors import AnswerError
from .history import Change, changed
from .names import Name
from .options import require
from .sync.loop import call_in
from .unsaved import is_same


class HistoryStore(Protocol):
    """Two functions that keep histories in your database. A module may provide them.

    Each may be `async`. Otherwise it runs in a thread. Both receive the name as you gave it to
    `keep` or `load`. Their exceptions reach the caller of `load`, `update`, `save` or `delete`.

    Return each message as a dictionary, with the `id`, `role`, `parts` and `metadata` that you
    received. An altered question counts as edited, so its answer is dropped, and `on_error` is
    told. If you drop the marks of `mark_ending` from `metadata`, a refused question remains in
    every later prompt, and the provider refuses those too.
    """

    def load(self, name: Any, /) -> Any:
        """Returns the list of the chat's messages in their order, or an empty list."""

    def update(self, name: Any, change: Any, /) -> object:
        """In one transaction: locks the chat, reads its messages, calls `change(stored)`, and
        stores the list that it returns. If it returns `None`, nothing must change.

        If this function is `async`, so is `change`. `change` asks the server whether the answer was
        replaced, so the lock is held for one request.
        """


async def load(store: HistoryStore, name: Name) -> list[Any]:
    """The saved messages."""
    messages = await _call(store.load, name)
    is_list = isinstance(messages, (list, tuple))
    require(is_list, "history.load must return a list of messages, also for a new chat")
    return _checked(messages)


async def update(
    store: HistoryStore,
    name: Name,
    change: Change,
    is_current: Callable[[], Awaitable[bool]],
    on_stored: Callable[[list[Any]], None] | None = None,
) -> list[Any] | None:
    """Changes the history by a function. Returns the messages as the store receives them, or
    `None`. `on_stored` is called before `change`.

    `is_current` is checked while the application holds its lock. So a late save of a replaced
    answer either comes before those of the next answer, or is dropped.
    """
    # This check waits out an outage of the server, so that no transaction has to.
    if not await is_current():
        return None
    loop = asyncio.get_running_loop()
    results: list[list[Any] | None] = []

    async def guarded(stored: Any) -> list[Any] | None:
        is_list = isinstance(stored, (list, tuple))
        require(is_list, "history.update must pass a list of messages to change")
        may_write = await is_current()
        if may_write and on_stored:
            on_stored(_checked(stored))
        results.append(changed(change, list(stored)) if may_write else None)
        return results[-1]

    def blocking(stored: Any) -> list[Any] | None:
        return call_in(loop, guarded(stored))

    is_async = inspect.iscoroutinefunction(store.update)
    await _call(store.update, name, guarded if is_async else blocking)
    require(results, "history.update must wait for change(stored), and must not catch its errors")
    return results[-1]


async def clear(store: HistoryStore, name: Name) -> None:
    """Removes all messages, whichever answer is current."""

    async def always() -> bool:
        return True

    await update(store, name, lambda _: [], always)


def alteration_in(stored: list[Any], written: list[Any]) -> AnswerError | None:
    """Returns an error if the store has altered the question that was written last. `merge_answer`
    would take that for an edit. If the store has no question at that index, the chat may have been
    cleared, which is no error.

    `written` is the result of the same answer's previous `update`.
    """
    at = len(written) - 1
    if not 0 <= at < len(stored) or not (_is_question(written[at]) and _is_question(stored[at])):
        return None
    if any(is_same(message, written[at]) for message in stored):
        return None
    return AnswerError(
        "invalid_option",
        "the stored question was altered, so merge_answer drops its answer. Unless it has just "
        "been edited, make history return each message's id, role, parts and metadata unchanged",
    )


def _is_question(message: object) -> bool:
    return isinstance(message, dict) and message.get("role") == "user"


def _checked(stored: Sequence[object]) -> list[Any]:
    require(
        all(isinstance(message, dict) for message in stored),
        "history must return each message as a dictionary. If you store JSON text, parse it",
    )
    return list(stored)


async def _call(function: Callable[..., Any], *arguments: object) -> Any:
    if inspect.iscoroutinefunction(function):
        return await function(*arguments)
    # A hook may wait for this call, so they must not share a pool.
    result = await in_thread(function, *arguments, pool="history")
    return await result if inspect.isawaitable(result) else result
