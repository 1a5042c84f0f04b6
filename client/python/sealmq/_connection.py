"""One connection of the blocking client. It uses only what gevent patches, and each of its failures is an OSError."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterable
from contextlib import suppress

from ._endpoint import Address
from ._http import Answer, Request
from ._tls import load_tls_context

_READ_BYTES = 64 << 10


class Connection:
    def __init__(self, connected: socket.socket) -> None:
        self.socket = connected
        self.answer = Answer()
        self._is_sent = False

    def fileno(self) -> int:
        return self.socket.fileno()

    def is_reusable(self) -> bool:
        return self._is_sent and self.answer.is_complete and self.answer.keeps_connection

    def close(self) -> None:
        self.socket.close()

    def send(self, request: Request, chunks: Iterable[bytes], limit: float | None) -> None:
        """Write a request, and wait for the head of its answer. The limit is for each write and each read."""
        self._is_sent = False
        self.answer = Answer()
        if self.socket.gettimeout() != limit:
            self.socket.settimeout(limit)
        with suppress(ConnectionError, ssl.SSLEOFError):  # The sidecar may have refused the call before it has closed.
            self._write_request(request, chunks)
        while not self.answer.status:
            self._receive()

    def _write_request(self, request: Request, chunks: Iterable[bytes]) -> None:
        self.socket.sendall(request.start)
        if not request.is_whole:
            for chunk in chunks:
                for piece in request.frame_pieces(chunk):
                    if self._has_early_answer():
                        return
                    self.socket.sendall(piece)
            if request.end:
                self.socket.sendall(request.end)
        self._is_sent = True

    def _has_early_answer(self) -> bool:
        limit = self.socket.gettimeout()
        self.socket.settimeout(0)
        try:
            with suppress(BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                self._receive()
        finally:
            self.socket.settimeout(limit)
        return bool(self.answer.status)

    def _receive(self) -> None:
        data = self.socket.recv(_READ_BYTES)
        if not data:
            raise ConnectionError("the sidecar has closed the connection")
        self.answer.feed(data)

    def read_part(self) -> bytes:
        """Return the next part of the answer's body. It is empty only after a body that is known to be whole."""
        while not (part := self.answer.take_body()) and not self.answer.is_complete:
            self._receive()
        return part

    def read_document(self) -> bytes:
        """Return the whole body. It needs no length, because a cut JSON document is invalid."""
        try:
            while not self.answer.is_complete:
                self._receive()
        except ConnectionError:
            if not self.answer.ends_with_connection():
                raise
        return self.answer.take_body()


def connect_to_path(path: str, limit: float) -> Connection:
    opened = socket.socket(socket.AF_UNIX)
    try:
        opened.settimeout(limit)
        opened.connect(path)
    except BaseException:
        opened.close()
        raise
    return Connection(opened)


def connect_to_address(address: Address, limit: float) -> Connection:
    opened = socket.create_connection((address.host, address.port), limit)
    try:
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        if address.tls_name:
            opened = load_tls_context(address.ca_file).wrap_socket(opened, server_hostname=address.tls_name)
    except BaseException:
        opened.close()
        raise
    return Connection(opened)
