"""Frames requests and parses answers in HTTP/1.1, for the blocking client and the asyncio client. It does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

from httptools import HttpParserError, HttpParserUpgrade, HttpResponseParser

from ._calls import Call
from ._endpoint import Endpoint
from ._errors import make_argument_error
from ._upload import Upload

_PIECE_BYTES = 256 << 10
"""The most body in one write. A big write would block an event loop, and delay the reading of a refusal."""
_MAX_HEAD_BYTES = 64 << 10

_TARGET = re.compile(r"/[!-~]*")
_CONTROL_CHARACTER = re.compile(r"[\x00-\x1f\x7f]")
_FRAMING_HEADER = re.compile(rb"\n(content-length|transfer-encoding):", re.IGNORECASE)


class Request:
    """The bytes of a call. Unless `start` is the whole request, the pieces of the body follow it, and then `end`."""

    def __init__(self, endpoint: Endpoint, call: Call[Any], upload: Upload | None) -> None:
        body = call.body or b""
        length = upload.length if upload else len(body)
        self._is_chunked = length is None
        headers = endpoint.build_headers(call)
        if self._is_chunked:
            headers["Transfer-Encoding"] = "chunked"
        elif call.method != "GET":
            headers["Content-Length"] = str(length)
        head = _format_head(call.method, endpoint.build_target(call), headers)
        self.is_whole = not upload and len(body) <= _PIECE_BYTES
        self.start = head + body if self.is_whole else head
        self.end = b"0\r\n\r\n" if self._is_chunked else b""

    def frame_pieces(self, data: bytes) -> Iterator[bytes | memoryview]:
        """Yield the writes for a part of the body. An empty part has none, because an empty chunk ends the body."""
        view = memoryview(data)
        for start in range(0, len(view), _PIECE_BYTES):
            piece = view[start : start + _PIECE_BYTES]
            yield b"".join([b"%x\r\n" % len(piece), piece, b"\r\n"]) if self._is_chunked else piece


def _format_head(method: str, target: str, headers: dict[str, str]) -> bytes:
    """Refuse a value that could end its line, wherever it has come from. The errors show no value."""
    if not _TARGET.fullmatch(target):
        raise make_argument_error("the path of the request is invalid")
    if _CONTROL_CHARACTER.search("".join(headers.values())):
        raise make_argument_error("a header of the request has a control character")
    lines = "".join([f"{name}: {text}\r\n" for name, text in headers.items()])
    return f"{method} {target} HTTP/1.1\r\n{lines}\r\n".encode()


class Answer:
    """The answer to one request, as far as it has arrived."""

    def __init__(self) -> None:
        self.status = 0
        """It is 0 until the head has arrived."""
        self.is_complete = False
        self.keeps_connection = False
        self._head = b""
        self._head_room = _MAX_HEAD_BYTES
        self._parts: list[bytes] = []
        self._borders: list[None] = []  # It has an item for each beginning and each end of an answer.
        # The callbacks run no Python code. The parser would take an exception of a signal handler for a bad answer.
        note_border = partial(self._borders.append, None)
        self._parser = HttpResponseParser(
            SimpleNamespace(on_body=self._parts.append, on_message_begin=note_border, on_message_complete=note_border)
        )

    def feed(self, data: bytes) -> None:
        """Parse what the connection has received. Raise ConnectionError unless that belongs to one valid answer."""
        try:
            while data and not self.status:
                data = self._feed_head(data)
            self._parser.feed_data(data)
        except (HttpParserError, HttpParserUpgrade) as error:
            raise ConnectionError("the answer is not valid HTTP") from error
        if len(self._borders) > 2:
            raise ConnectionError("one request has got two answers")
        self.is_complete = len(self._borders) == 2

    def _feed_head(self, data: bytes) -> bytes:
        """Parse a head once it is whole, and return the data after it."""
        self._head, blank_line, rest = (self._head + data).partition(b"\r\n\r\n")
        if len(self._head) > self._head_room:
            raise ConnectionError("the head of the answer is too large")
        if not blank_line:
            return b""
        self._parser.feed_data(self._head + blank_line)
        if (status := self._parser.get_status_code()) >= 200:
            self.status = status
            self.keeps_connection = self._parser.should_keep_alive()
        else:  # A proxy may send interim answers first. They share the limit.
            self._head_room -= len(self._head) + len(blank_line)
            self._head = b""
            self._borders.clear()
        return rest

    def take_body(self) -> bytes:
        """Return the part of the body that has arrived since the last call."""
        body = b"".join(self._parts)
        self._parts.clear()
        return body

    def ends_with_connection(self) -> bool:
        """Report whether the body has no length, so that its end looks like a broken connection."""
        return bool(self.status) and not _FRAMING_HEADER.search(self._head)
