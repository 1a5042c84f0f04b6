"""Reads the body of a message from a file or an iterable."""

from __future__ import annotations

import collections
import io
import threading
import weakref
from collections.abc import AsyncIterable, AsyncIterator, Iterable, Iterator
from contextlib import suppress
from typing import IO, Any, TypeAlias

from ._errors import make_argument_error

Stream: TypeAlias = IO[bytes] | Iterable[bytes]

_CHUNK_BYTES = 256 << 10

# These have the streams that a failed send has read from. Sending one again would store the rest as the whole body.
_spent: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()
_spent_without_weak_reference: collections.deque[Any] = collections.deque(maxlen=64)


class Upload:
    """The source of a streamed body. Use it as a context manager around the send."""

    def __init__(self, source: Stream | AsyncIterable[bytes]) -> None:
        is_file = hasattr(source, "read")
        if isinstance(source, dict) or not (is_file or isinstance(source, Iterable | AsyncIterable)):
            raise TypeError(f"the body must be bytes, str or a stream, not {type(source).__name__}: encode it first")
        if _spent.get(id(source)) is source or any(source is other for other in _spent_without_weak_reference):
            raise make_argument_error(
                "a failed send has already read a part of this stream", "Open the source of the body again"
            )
        self.source: Any = source
        self.failure: Exception | None = None
        """What the source has raised. The transport would report it as a broken connection."""
        self.length: int | None = None
        self.has_begun = False
        """Whether a read has begun. A generator is used up even if its first step is interrupted."""
        self._is_file = is_file
        self._start: int | None = None  # of a file that can be rewound
        self._reading = threading.Lock()  # The asyncio client reads in a thread, which may outlast the send.
        self._is_rewound = False
        self._count = 0
        if is_file and not isinstance(source, AsyncIterable):
            self._measure_file()

    def _measure_file(self) -> None:
        # Only plain files and buffers seek cheaply. A decompressor would have to read all of its input.
        if isinstance(getattr(self.source, "raw", self.source), io.FileIO | io.BytesIO) and self.source.seekable():
            self._start = self.source.tell()
            with suppress(OSError):
                # The files of /proc claim to be empty.
                self.length = max(self.source.seek(0, io.SEEK_END) - self._start, 0) or None
            self.source.seek(self._start)

    def __enter__(self) -> Upload:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            return
        failure = self.failure
        if self.has_begun:
            self._rewind_or_remember()
        if failure and issubclass(kind, Exception):
            raise failure from None

    def _rewind_or_remember(self) -> None:
        if self._start is not None:
            with self._reading, suppress(OSError, ValueError):
                self._is_rewound = True
                self.source.seek(self._start)
                return
        if self._is_file or isinstance(self.source, Iterator | AsyncIterator):
            try:
                _spent[id(self.source)] = self.source
            except TypeError:
                _spent_without_weak_reference.append(self.source)

    def read_chunks(self) -> Iterator[bytes]:
        self.has_begun = True
        try:
            source = iter(self._read_file, b"") if self._is_file else self.source
            for chunk in source:
                yield self.check_chunk(chunk)
                if self._count == self.length:  # The sidecar has the whole body, so it is too late for an error.
                    return
            if self.length is not None:
                raise make_argument_error("the file has shrunk while it was sent")
        except Exception as error:
            self.failure = error
            # The connection would take a BrokenPipeError for its own, and wait for an answer.
            raise RuntimeError("the source of the body has failed") from error

    def _read_file(self) -> object:
        with self._reading:
            if self._is_rewound:
                raise make_argument_error("the send has already failed")
            return self.source.read(_CHUNK_BYTES)

    def check_chunk(self, chunk: object) -> bytes:
        if not isinstance(chunk, bytes | bytearray | memoryview):
            raise TypeError(f"a stream must yield bytes, not {type(chunk).__name__}: open a file in binary mode")
        data = bytes(chunk)
        self._count += len(data)
        if self.length is not None and self._count > self.length:
            raise make_argument_error("the file has grown while it was sent")
        return data
