"""Makes the requests of the blocking client."""

from __future__ import annotations

import io
import os
import time
import weakref
from collections.abc import Callable
from typing import Any, BinaryIO

from ._calls import Call, read_failure
from ._connection import Connection, connect_to_address, connect_to_path
from ._endpoint import REPEAT_AFTER, Endpoint, explain_broken, explain_unreachable, keep_doubt, may_repeat
from ._errors import SealMQError, make_closed_error
from ._http import Request
from ._pool import Pool
from ._upload import Upload

_IDLE_CONNECTIONS = 1024
_IDLE_CHILD_CONNECTIONS = 64
"""Forks share the child's limit, and a new connection to it costs little."""


class Transport:
    """The connections to a sidecar. Each process has its own."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self._pools: dict[int, Pool[Connection]] = {}
        self._closed = False

    def _get_pool(self) -> Pool[Connection]:
        if self._closed:
            raise make_closed_error()
        pid = os.getpid()
        return self._pools.get(pid) or self._pools.setdefault(pid, self._make_pool())

    def _make_pool(self) -> Pool[Connection]:
        capacity = _IDLE_CHILD_CONNECTIONS if self.endpoint.child else _IDLE_CONNECTIONS
        pool = Pool[Connection](capacity, self.endpoint.limit_reuse())
        weakref.finalize(self, pool.close)
        return pool

    def perform[T](self, call: Call[T], upload: Upload | None = None) -> T:
        """Make a request, and return its result. If the connection breaks, repeat it once where that is safe."""
        try:
            status, content = self._exchange(call, upload)
        except SealMQError as error:
            if upload or not may_repeat(call, error):
                raise
            time.sleep(REPEAT_AFTER)
            try:
                return call.read_answer(*self._exchange(call, None))
            except SealMQError as second:
                raise keep_doubt(call, second) from None
        return call.read_answer(status, content)

    def _exchange(self, call: Call[Any], upload: Upload | None) -> tuple[int, bytes]:
        pool = self._get_pool()
        connection = self._send(pool, call, upload)
        return connection.answer.status, self._read_and_release(pool, call, connection)

    def open_answer(self, call: Call[Any]) -> Connection:
        """Make a request, and return its connection. The caller reads the body, and closes it."""
        pool = self._get_pool()
        connection = self._send(pool, call, None)
        if (status := connection.answer.status) != 200:
            raise read_failure(status, self._read_and_release(pool, call, connection))
        return connection

    def open_download(self, call: Call[Any]) -> BinaryIO:
        release = self._get_pool().release
        return io.BufferedReader(_AnswerReader(call, self.open_answer(call), release), 64 << 10)

    def _send(self, pool: Pool[Connection], call: Call[Any], upload: Upload | None) -> Connection:
        """Return the connection on which the head of the answer has arrived."""
        request = Request(self.endpoint, call, upload)
        limit = self.endpoint.limit_answer(call)
        connection = pool.take() or self._connect(limit)
        try:
            connection.send(request, upload.read_chunks() if upload else [call.body or b""], limit)
        except BaseException as error:
            connection.close()
            if isinstance(error, OSError):
                raise explain_broken(call, error, self._closed) from error
            raise
        return connection

    def _read_and_release(self, pool: Pool[Connection], call: Call[Any], connection: Connection) -> bytes:
        try:
            return connection.read_document()
        except OSError as error:
            raise explain_broken(call, error, self._closed) from error
        finally:
            pool.release(connection)

    def _connect(self, limit: float | None) -> Connection:
        """Open a connection. That restarts a child that has died."""
        child, timeout = self.endpoint.child, self.endpoint.timeout
        try:
            if not child:
                return connect_to_address(self.endpoint.address, limit or timeout)
            try:
                return connect_to_path(child.find_socket() or child.ensure_running(), timeout)
            except OSError:
                return connect_to_path(child.ensure_running(), timeout)
        except OSError as error:
            raise explain_unreachable(error) from error

    def close(self) -> None:
        self._closed = True
        pool = self._pools.pop(os.getpid(), None)
        if pool:
            pool.close()
        if self.endpoint.child:
            self.endpoint.child.close()


class _AnswerReader(io.RawIOBase):
    """The body of an answer. It raises an error if the body is cut off."""

    def __init__(self, call: Call[Any], connection: Connection, release: Callable[[Connection], None]) -> None:
        self._call = call
        self._connection = connection
        self._release = release
        self._unread = memoryview(b"")
        self._failure: SealMQError | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if self._failure:
            raise self._failure
        if not self._unread:
            try:
                self._unread = memoryview(self._connection.read_part())
            except OSError as error:
                self._failure = explain_broken(self._call, error)
                raise self._failure from error
        count = min(len(buffer), len(self._unread))
        buffer[:count] = self._unread[:count]
        self._unread = self._unread[count:]
        return count

    def close(self) -> None:
        if not self.closed:  # A second release would lend the connection to two calls.
            super().close()
            self._release(self._connection)
