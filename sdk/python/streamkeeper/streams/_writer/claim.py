"""Finds or creates the stream of a writer, and starts the epoch of its producer."""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable, Collection
from typing import Literal, NamedTuple

from ..._client.failure import Failure
from ..._client.incarnation import creation_headers
from ..._client.responses import Reply
from .link import Link, failure_of
from .notes import Progress, format_note, parse_note

_NO_CLAIMS = 400
"""The status with which a server without claims refuses the empty append."""

FORGOTTEN = (
    "the stream has forgotten this writer during an outage, so its last append may or may not be "
    "stored"
)

Kind = Literal["claimed", "temporary", "guessed"]
"""The origin of an epoch. It is guessed on a server without claims."""


class Fence(NamedTuple):
    """Ties a writer to a worker's hold."""

    input: str
    """Follows the count in each note. The count for another input message does not apply."""
    confirm: Callable[[], Awaitable[object]]


class Settings(NamedTuple):
    name: str | None
    replay: bool | Literal["unchecked"]
    content_type: str
    ttl: int | None
    close: bool
    fence: Fence | None = None

    @property
    def is_checked(self) -> bool:
        """Whether the writer keeps a digest. The note of a fenced writer has no room for one."""
        return self.replay is True and not self.fence

    def note(self, progress: Progress) -> str:
        return format_note(progress, self.fence.input if self.fence else None)

    def progress_in(self, reply: Reply) -> Progress | None:
        note = reply.headers.get("producer-note", "")
        return parse_note(note, self.fence.input if self.fence else None)


class Claim(NamedTuple):
    id: str
    kind: Kind
    epoch: int
    sequence: int
    """The number of the first append."""
    stored: Progress | None
    """The progress of the producer's earlier writers."""
    is_closed: bool
    incarnation_id: str | None
    batch_name: str | None
    offset: str
    """The end of the stream at the time of the claim."""

    def for_new_writer(self) -> Claim:
        """The claim of another writer without a name, for the same incarnation. Its epoch is still
        to be checked.
        """
        epoch = guess_above(0) if self.kind == "guessed" else self.epoch
        return self._replace(id=_temporary_id(), epoch=epoch)


def _temporary_id() -> str:
    return f"sk-temporary-{secrets.token_hex(8)}"


async def ask(link: Link, claim: Claim, note: str | None = None) -> Reply:
    """Repeats the first step of a claim, which stores nothing. The response has the producer's
    note, or the given one if the stream does not know the producer.
    """
    headers = _claim_headers(claim.id, 0, 0, note, claim.incarnation_id)
    return await link.request("POST", headers, accept=(_NO_CLAIMS,))


def _claim_headers(
    id: str, epoch: int, sequence: int, note: str | None, incarnation_id: str | None
) -> dict[str, str]:
    headers = {
        "producer-claim": "true",
        "producer-id": id,
        "producer-epoch": str(epoch),
        "producer-seq": str(sequence),
        "producer-note": note,
        "stream-incarnation": incarnation_id,
    }
    return {name: value for name, value in headers.items() if value}


def guess_above(epoch: int) -> int:
    """An epoch above another one, which no rival is likely to choose too. The server would take
    one's appends for repetitions of the other's.
    """
    return epoch + 1 + secrets.randbits(20)


def epoch_of(reply: Reply) -> int:
    return int(reply.headers.get("producer-epoch", 0))


def _is_closed(reply: Reply) -> bool:
    return reply.headers.get("stream-closed") == "true"


class Claimant:
    def __init__(self, link: Link, settings: Settings) -> None:
        self._link = link
        self._settings = settings
        self._id = settings.name or _temporary_id()
        self._incarnation_id: str | None = None
        self._batch_name: str | None = None
        self._offset = "-1"

    async def claim(self) -> Claim:
        # The claim comes first, because it needs only the grant `append`.
        offer = await self._send(0, 0, (_NO_CLAIMS, 404))
        if not offer.is_success:
            await self._create(lacks_claims=offer.status == _NO_CLAIMS)
            offer = await self._send(0, 0, (_NO_CLAIMS,))
        while offer.is_success:
            self._bind(offer)
            epoch = epoch_of(offer)
            if not self._settings.name:
                return self._result("temporary", epoch, 0, offer)
            # A writer that will be refused must not supersede another one.
            self._check_replay(self._settings.progress_in(offer))
            if _is_closed(offer):
                return self._result("claimed", epoch, 0, offer)
            if self._settings.fence:
                await self._settings.fence.confirm()
            sequence = secrets.randbits(32)
            taken = await self._send(epoch, sequence, (_NO_CLAIMS, 403))
            if taken.is_success:
                self._bind(taken)
                return self._result("claimed", epoch, sequence + 1, taken)
            if taken.status == _NO_CLAIMS:
                break
            # With the same epoch, a rival has received the same offer, and has taken it first.
            if epoch_of(taken) != epoch:
                raise failure_of(taken)
            offer = await self._send(0, 0, (_NO_CLAIMS,))
        if self._settings.fence:
            raise Failure("refused", "the output of a worker needs a server that supports claims")
        return self._result("guessed", guess_above(0), 0, None)

    async def _send(self, epoch: int, sequence: int, accept: Collection[int]) -> Reply:
        """With the epoch 0, it only asks for an offer. The note counts only for a new producer."""
        note = "0" if self._settings.name else None
        headers = _claim_headers(self._id, epoch, sequence, note, self._incarnation_id)
        headers["stream-batch"] = "true"
        reply = await self._link.request("POST", headers, accept=accept)
        if reply.problem == "invalid_producer":
            raise failure_of(reply)
        return reply

    async def _create(self, lacks_claims: bool) -> None:
        """Without claims, only these requests can say whether the stream exists, and name it."""
        headers = creation_headers(self._settings.content_type, self._settings.ttl)
        # Servers that ignore the condition answer 200 or 409 for a stream that exists.
        accept = (409, 412, 403) if lacks_claims else (409, 412)
        reply = await self._link.request("PUT", headers, accept=accept)
        if lacks_claims and not reply.is_success:
            reply = await self._link.request("HEAD", {"stream-batch": "true"}, accept=(403,))
        if reply.is_success:
            self._bind(reply)

    def _bind(self, reply: Reply) -> None:
        self._offset = reply.headers.get("stream-next-offset", self._offset)
        if not self._incarnation_id:
            self._incarnation_id = reply.headers.get("stream-incarnation")
            self._batch_name = reply.headers.get("stream-batch-name")

    def _check_replay(self, stored: Progress | None) -> None:
        if stored is None and self._settings.replay:
            raise Failure(
                "refused",
                "`replay` needs the count of this `name`, which is unknown: the server does not "
                "count, or another client has written with that name",
            )

    def _result(self, kind: Kind, epoch: int, sequence: int, reply: Reply | None) -> Claim:
        named = self._settings.progress_in(reply) if reply else None
        stored = named if self._settings.name else Progress(0)
        self._check_replay(stored)
        is_closed = bool(reply and _is_closed(reply))
        return Claim(
            self._id,
            kind,
            epoch,
            sequence,
            stored,
            is_closed,
            self._incarnation_id,
            self._batch_name,
            self._offset,
        )
