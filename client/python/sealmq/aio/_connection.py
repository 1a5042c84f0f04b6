"""One connection of the asyncio client. Each of its failures is an OSError."""

from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import AsyncIterable
from typing import Any, cast

from .._endpoint import Address
from .._http import Answer, Request
from .._tls import load_tls_context

_MAX_UNREAD_BYTES = 256 << 10
"""Beyond this, the sidecar has to wait for the reader of a body."""
_NEXT_ADDRESS_AFTER = 0.25
"""How long one address of a host is tried alone, as in RFC 8305."""


class _ReadBuffer(threading.local):
    """The connections of a thread share it. Without it, asyncio maps and unmaps 256 KiB for each read."""

    def __init__(self) -> None:
        self.view = memoryview(bytearray(256 << 10))


_read_buffer = _ReadBuffer()


class Connection(asyncio.BufferedProtocol):
    _transport: asyncio.Transport
    _socket: socket.socket

    def __init__(self) -> None:
        self.answer = Answer()
        self._loop = asyncio.get_running_loop()
        self._limit: float | None = None
        self._is_sent = False
        self._failure: OSError | None = None
        self._unread_bytes = 0
        self._news: asyncio.Future[None] | None = None  # The reader waits for it.
        self._writer: asyncio.Task[None] | None = None
        self._may_write = asyncio.Event()
        self._may_write.set()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._socket = transport.get_extra_info("socket")

    def get_buffer(self, sizehint: int) -> memoryview:
        return _read_buffer.view

    def buffer_updated(self, nbytes: int) -> None:
        try:
            self.answer.feed(bytes(_read_buffer.view[:nbytes]))
        except ConnectionError as error:
            self._fail(error)
            return
        self._unread_bytes += nbytes
        if self._unread_bytes > _MAX_UNREAD_BYTES:
            self._transport.pause_reading()
        self._wake_reader()

    def eof_received(self) -> None:
        self.connection_lost(None)  # The transport would first wait until the request is written.

    def connection_lost(self, exc: Exception | None) -> None:
        self._fail(exc if isinstance(exc, OSError) else ConnectionError("the sidecar has closed the connection"))

    def pause_writing(self) -> None:
        self._may_write.clear()

    def resume_writing(self) -> None:
        self._may_write.set()

    def fileno(self) -> int:
        return self._socket.fileno()

    def is_reusable(self) -> bool:
        return self._is_sent and self.answer.is_complete and self.answer.keeps_connection and self._is_open()

    def _is_open(self) -> bool:
        return not self._failure and not self._transport.is_closing()

    def close(self) -> None:
        self._fail(ConnectionAbortedError("the connection is closed"))

    def _fail(self, error: OSError) -> None:
        """End the connection. What has arrived can still be read."""
        if self._failure or self._loop.is_closed():
            return
        self._failure = error
        self._transport.abort()
        if self._writer:
            self._writer.cancel()
        self._wake_reader()

    async def send(self, request: Request, chunks: AsyncIterable[bytes] | None, limit: float | None) -> None:
        """Write a request, and wait for the head of its answer. The limit is for each write and each read."""
        self._is_sent = request.is_whole
        self._limit = limit
        self.answer = Answer()
        if not self._is_open():
            raise self._failure or ConnectionError("the sidecar has closed the connection")
        self._resume_reading()
        self._transport.write(request.start)
        if chunks:  # Its own task reads the source, so that a refusal or a failure need not wait for that.
            self._writer = self._loop.create_task(self._write_body(request, chunks))
        while not self.answer.status:
            await self._await_news()

    async def _write_body(self, request: Request, chunks: AsyncIterable[bytes]) -> None:
        try:
            async for chunk in chunks:
                for piece in request.frame_pieces(chunk):
                    await asyncio.sleep(0)  # A source that never waits must not keep the event loop from reading.
                    async with asyncio.timeout(self._limit):
                        await self._may_write.wait()
                    if not self._is_open():
                        return
                    self._transport.write(piece)
            if self._is_open():  # The source may have taken its cancellation for its end.
                self._transport.write(request.end)
                self._is_sent = True
        except TimeoutError as error:
            self._fail(error)
        except Exception:  # The upload has the error of its source.
            pass
        finally:
            self._writer = None
            if not self._is_sent:
                self.close()
            self._wake_reader()

    async def read_part(self) -> bytes:
        """Return the next part of the answer's body. It is empty only after a body that is known to be whole."""
        while not (part := self.answer.take_body()) and not self.answer.is_complete:
            await self._await_news()
        return part

    async def read_document(self) -> bytes:
        """Return the whole body. It needs no length, because a cut JSON document is invalid."""
        try:
            while not self.answer.is_complete:
                await self._await_news()
        except ConnectionError:
            if not self.answer.ends_with_connection():
                raise
        return self.answer.take_body()

    async def _await_news(self) -> None:
        if self._failure:
            raise self._failure
        self._resume_reading()
        news = self._news = self._loop.create_future()
        if self._limit is None or (self._writer and not self.answer.status):  # A source may take any time.
            await news
            return
        timer = self._loop.call_later(self._limit, self._end_silence, news)
        try:
            await news
        finally:
            timer.cancel()

    def _end_silence(self, news: asyncio.Future[None]) -> None:
        if not news.done():  # An event loop that was blocked reads the sockets before it runs its timers.
            self._fail(TimeoutError())

    def _resume_reading(self) -> None:
        if self._unread_bytes > _MAX_UNREAD_BYTES:
            self._transport.resume_reading()
        self._unread_bytes = 0

    def _wake_reader(self) -> None:
        if self._news and not self._news.done():
            self._news.set_result(None)


async def connect_to_path(path: str) -> Connection:
    """A Unix socket connects at once, so only a blocked event loop could exceed a limit."""
    _, connection = await asyncio.get_running_loop().create_unix_connection(Connection, path)
    return connection


async def connect_to_address(address: Address, limit: float) -> Connection:
    loop = asyncio.get_running_loop()
    options: dict[str, Any] = {}
    if isinstance(loop, asyncio.BaseEventLoop):  # uvloop lacks the option.
        options["happy_eyeballs_delay"] = _NEXT_ADDRESS_AFTER
    if address.tls_name:
        options |= {"ssl": load_tls_context(address.ca_file), "server_hostname": address.tls_name}
    async with asyncio.timeout(limit):
        _, connection = await loop.create_connection(Connection, address.host, address.port, **options)
    return connection
