"""Converts a user's file to a block of a prompt. No I/O.

A file remains in the chat's history, so one that the provider refuses would fail each later
question. A file of another type than the accepted ones therefore becomes a note.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Collection

from ._chunks import Part

MEDIA_TYPES = ("image/png", "image/jpeg", "image/webp", "image/gif", "application/pdf")
"""The types that OpenAI accepts."""

_SIGNATURES = {
    rb"\x89PNG": "image/png",
    rb"\xff\xd8\xff": "image/jpeg",
    rb"RIFF....WEBP": "image/webp",
    rb"GIF8": "image/gif",
    rb"....ftypavi": "image/avif",
    rb"....ftyp": "image/heic",
    rb"II\*\0|MM\0\*": "image/tiff",
    rb"BM": "image/bmp",
    rb"<svg|<\?xml": "image/svg+xml",
}
"""Browsers take the type from the file's name, but providers examine its first bytes."""


def file_block(file: Part, media_types: Collection[str]) -> Part:
    """An image, a PDF file or a note."""
    media_type = _essence(file["mediaType"])
    url = file["url"]
    if media_type.startswith("image/") and (image := _image_url(media_type, url, media_types)):
        return {"type": "image_url", "image_url": {"url": image}}
    if media_type == "application/pdf" and media_type in media_types and url.startswith("data:"):
        return {"type": "file", "file": {"filename": _name(file), "file_data": url}}
    return file_note(file)


def file_note(file: Part) -> Part:
    """The text that replaces a file. It is valid as a block and as a part."""
    note = f"[The user has attached {_name(file)} ({file['mediaType']}), which you cannot read.]"
    return {"type": "text", "text": note}


def _name(file: Part) -> str:
    return str(file.get("filename") or "file")


def _essence(media_type: str) -> str:
    essence = media_type.partition(";")[0].strip().lower()
    return "image/jpeg" if essence == "image/jpg" else essence


def _image_url(media_type: str, url: str, accepted: Collection[str]) -> str | None:
    """The URL for the provider, or `None` if it would refuse the image."""
    if not url.startswith("data:"):
        # The AI SDK gives this type to an image that it has not downloaded.
        is_any = media_type == "image/*" and any(each.startswith("image/") for each in accepted)
        return url if is_any or media_type in accepted else None
    header, _, data = url[len("data:") :].partition(",")
    if not header.lower().endswith(";base64") or not data:
        return None
    named = _essence(header) if header.lower().startswith("image/") else media_type
    actual = _type_of_bytes(data) or named
    return f"data:{actual};base64,{data}" if actual in accepted else None


def _type_of_bytes(data: str) -> str | None:
    try:
        start = base64.b64decode(data[:16])
    except ValueError:
        return None
    matches = (type for pattern, type in _SIGNATURES.items() if re.match(pattern, start, re.DOTALL))
    return next(matches, None)
