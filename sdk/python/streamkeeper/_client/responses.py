"""Decides whether a response is the server's own. A proxy may send a page with 200, a 404 or a
redirect to its login while the server restarts. The rule keeps no state; sdk/cases/responses.json
has its cases.
"""

from __future__ import annotations

from .connections import Reply

MISSING = (404, 410)
"""Statuses for a stream that is deleted, or whose name belongs to a newer one."""


def says_missing(body: bytes) -> bool:
    """Other servers of the protocol send no error code for a missing stream, but a sentence. This
    is the only decision that rests on the text of another program.
    """
    return body.lower().startswith((b"stream not found", b"stream is gone"))


def is_from_server(method: str, reply: Reply, result: str | None = None) -> bool:
    """`result` is a member of the JSON that a success contains in place of an offset."""
    headers = reply.headers
    if "stream-next-offset" in headers or "producer-epoch" in headers:
        return True
    if reply.is_success and method == "DELETE":
        return reply.status == 204
    if reply.is_success:
        return result is not None and reply.member(result) is not None
    content_type = headers.get("content-type", "")
    if reply.status in (409, 412):
        # Other servers report conflicts in plain text.
        return not content_type.startswith("text/html")
    if reply.status not in MISSING:
        return reply.status not in (302, 303)
    if content_type.startswith("application/problem+json"):
        return method == "HEAD" or isinstance(reply.member("code"), str)
    return "stream-earliest-offset" in headers or says_missing(reply.body)
