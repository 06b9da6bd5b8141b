"""Recognizes the responses of other servers."""


def says_missing(body: bytes) -> bool:
    """Other servers of the protocol send no error code for a missing stream, but a sentence. This
    is the only decision that rests on the text of another program.
    """
    return body.lower().startswith((b"stream not found", b"stream is gone"))
