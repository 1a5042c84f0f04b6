"""The socket below a connection of psycopg 3 or psycopg2."""

from __future__ import annotations

import os
import select
import socket
import weakref
from contextlib import suppress
from typing import Any

from .._forks import keep_from_forks


class Socket:
    """For as long as this object lives, forks drop the socket. So they neither use it nor keep it open."""

    def __init__(self, connection: Any) -> None:
        self._find_connection = weakref.ref(connection)
        keep_from_forks(self)

    def fileno(self) -> int:
        """Return -1 if the connection is closed."""
        if (connection := self._find_connection()) is None:
            return -1
        try:
            return int(connection.fileno())
        except connection.Error:
            return -1

    def is_quiet(self) -> bool:
        """Report whether it is open and has nothing to read. A server says why it ends an idle connection."""
        return not self.await_input(0)

    def await_input(self, seconds: float) -> bool:
        """Report whether it has something to read by then, or is closed."""
        if (number := self.fileno()) < 0:
            return True
        poller = select.poll()
        poller.register(number, select.POLLIN)
        return bool(poller.poll(seconds * 1000))

    def shut_down(self) -> None:
        """End the connection for both sides, even while another thread waits for it."""
        with suppress(OSError), socket.socket(fileno=os.dup(self.fileno())) as duplicate:
            duplicate.shutdown(socket.SHUT_RDWR)
