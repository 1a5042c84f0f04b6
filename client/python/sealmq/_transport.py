"""Makes the requests of the blocking client, with urllib3."""

from __future__ import annotations

import io
import math
import os
import socket
import time
from typing import Any, BinaryIO
from urllib.parse import urlsplit

import urllib3
from urllib3.connection import HTTPConnection
from urllib3.exceptions import ConnectTimeoutError, HTTPError, NewConnectionError, ReadTimeoutError

from ._calls import Call, read_failure
from ._clock import read_clock
from ._endpoint import REPEAT_AFTER, REUSE_WITHIN, Endpoint, explain_broken, explain_unreachable, keep_doubt, may_repeat
from ._errors import SealMQError, make_closed_error
from ._upload import Upload

_IDLE_CONNECTIONS = 1024
_IDLE_CHILD_CONNECTIONS = 64
"""Forks share the child's limit, and a new connection to it costs little."""


class _Connection(HTTPConnection):
    """A connection to the socket of a child. It restarts a child that has died."""

    def __init__(self, *args: Any, endpoint: Endpoint, **options: Any) -> None:
        super().__init__(*args, **options)
        self._endpoint = endpoint
        self._answered_at = math.inf

    @property
    def is_connected(self) -> bool:
        return read_clock() - self._answered_at < REUSE_WITHIN and super().is_connected

    def getresponse(self) -> Any:
        answer = super().getresponse()
        self._answered_at = read_clock()
        return answer

    def connect(self) -> None:
        child = self._endpoint.child
        assert child
        try:
            self.sock = self._open_socket(child.find_socket() or child.ensure_running())
        except OSError:
            try:
                self.sock = self._open_socket(child.ensure_running())
            except OSError as error:
                raise explain_unreachable(error.strerror) from error

    def _open_socket(self, path: str) -> socket.socket:
        connection = socket.socket(socket.AF_UNIX)
        try:
            connection.settimeout(self._endpoint.timeout)
            connection.connect(path)
        except BaseException:
            connection.close()
            raise
        connection.settimeout(self.timeout)
        return connection


class _ChildPool(urllib3.HTTPConnectionPool):
    ConnectionCls = _Connection

    def _put_conn(self, conn: Any) -> None:
        if conn and self.pool and self.pool.full():  # urllib3 would log a warning for each.
            conn.close()
        else:
            super()._put_conn(conn)


class Transport:
    """The connections to a sidecar. Each process has its own."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self._pools: dict[int, urllib3.HTTPConnectionPool] = {}
        self._closed = False

    def _get_pool(self) -> urllib3.HTTPConnectionPool:
        if self._closed:
            raise make_closed_error()
        pid = os.getpid()
        return self._pools.get(pid) or self._pools.setdefault(pid, self._make_pool())

    def _make_pool(self) -> urllib3.HTTPConnectionPool:
        if self.endpoint.child:
            return _ChildPool("sealmq", maxsize=_IDLE_CHILD_CONNECTIONS, endpoint=self.endpoint)
        keep_alive = [*HTTPConnection.default_socket_options, (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)]
        trust = {"ca_certs": self.endpoint.ca_file} if urlsplit(self.endpoint.url).scheme == "https" else {}
        return urllib3.connection_from_url(
            self.endpoint.url, maxsize=_IDLE_CONNECTIONS, socket_options=keep_alive, **trust
        )

    def perform[T](self, call: Call[T], upload: Upload | None = None) -> T:
        """Make a request, and return its result. If the connection breaks, repeat it once where that is safe."""
        try:
            answer = self._request(call, upload, preload=True)
        except SealMQError as error:
            if upload or not may_repeat(call, error):
                raise
            time.sleep(REPEAT_AFTER)
            try:
                answer = self._request(call, None, preload=True)
                return call.read_answer(answer.status, answer.data)
            except SealMQError as second:
                raise keep_doubt(call, second) from None
        return call.read_answer(answer.status, answer.data)

    def open_answer(self, call: Call[Any]) -> urllib3.BaseHTTPResponse:
        """Make a request whose answer the caller reads and closes."""
        answer = self._request(call, None, preload=False)
        if answer.status == 200:
            return answer
        with io.BufferedReader(_AnswerReader(call, answer)) as content:
            raise read_failure(answer.status, content.read())

    def open_download(self, call: Call[Any]) -> BinaryIO:
        return io.BufferedReader(_AnswerReader(call, self.open_answer(call)), 64 << 10)

    def _request(self, call: Call[Any], upload: Upload | None, preload: bool) -> urllib3.BaseHTTPResponse:
        # The HTTP library would encode text as Latin-1.
        headers: dict[str, Any] = {name: text.encode() for name, text in self.endpoint.build_headers(call).items()}
        if upload and upload.length is not None:
            headers["Content-Length"] = str(upload.length)
        limit = self.endpoint.limit_answer(call)
        try:
            return self._get_pool().urlopen(
                call.method,
                self.endpoint.build_target(call),
                upload.read_chunks() if upload else call.body,
                headers,
                retries=False,
                redirect=False,
                assert_same_host=False,
                timeout=urllib3.Timeout(connect=limit, read=limit),  # The first also limits each write.
                preload_content=preload,
            )
        except HTTPError as error:
            if self._closed:
                raise keep_doubt(call, make_closed_error()) from None
            cause = error.args[0] if error.args else None
            if isinstance(error, NewConnectionError | ConnectTimeoutError) or _is_refused_certificate(cause):
                raise explain_unreachable(error) from error
            has_stalled = any(isinstance(part, TimeoutError) for part in error.args)  # while the body was written
            raise explain_broken(call, has_stalled or isinstance(error, ReadTimeoutError)) from error

    def close(self) -> None:
        self._closed = True
        pool = self._pools.pop(os.getpid(), None)
        if pool:
            pool.close()
        if self.endpoint.child:
            self.endpoint.child.close()


def _is_refused_certificate(cause: object) -> bool:
    return isinstance(cause, ValueError)  # Both of the errors about a certificate are of this class.


class _AnswerReader(io.RawIOBase):
    """The body of an answer. It raises an error if the body is cut off."""

    def __init__(self, call: Call[Any], answer: urllib3.BaseHTTPResponse) -> None:
        self._call = call
        self._answer = answer
        self._failure: SealMQError | None = None

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        if self._failure:  # A further read would look like the end of the body.
            raise self._failure
        try:
            return self._answer.readinto(buffer)
        except HTTPError as error:
            self._failure = explain_broken(self._call, isinstance(error, ReadTimeoutError))
            raise self._failure from error

    def close(self) -> None:
        self._answer.close()
        self._answer.release_conn()
        super().close()
