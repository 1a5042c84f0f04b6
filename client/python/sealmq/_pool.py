"""Keeps the idle connections to a sidecar, for the blocking client and the asyncio client."""

from __future__ import annotations

import select
from collections import deque
from contextlib import suppress
from typing import Protocol

from ._clock import read_clock


class _Connection(Protocol):
    def fileno(self) -> int: ...

    def is_reusable(self) -> bool:
        """Report whether the last request is written, its answer is read, and the connection stays open."""

    def close(self) -> None: ...


class Pool[C: _Connection]:
    """Lends each connection to one call at a time. It takes no lock, so threads and signal handlers can share it."""

    def __init__(self, capacity: int, reuse_within: float) -> None:
        self._capacity = capacity
        self._reuse_within = reuse_within
        self._idle: deque[tuple[C, float]] = deque()  # each with the time at which it expires

    def take(self) -> C | None:
        """Return the newest connection that the sidecar has not closed, which would leave a call's outcome unknown."""
        while True:
            try:
                connection, expiry = self._idle.pop()
            except IndexError:
                return None
            if read_clock() < expiry and connection.is_reusable() and not _is_readable(connection):
                return connection
            connection.close()

    def release(self, connection: C) -> None:
        """Keep a connection for another call, or close it."""
        if connection.is_reusable() and len(self._idle) < self._capacity:
            self._idle.append((connection, read_clock() + self._reuse_within))
        else:
            connection.close()

    def close_expired(self) -> bool:
        """Report whether idle connections remain. No other thread may use the pool."""
        while self._idle and self._idle[0][1] <= read_clock():
            self._idle.popleft()[0].close()
        return bool(self._idle)

    def close(self) -> None:
        """Close the idle connections, and each other one when it is released."""
        self._capacity = 0
        with suppress(IndexError):
            while True:
                self._idle.pop()[0].close()


def _is_readable(connection: _Connection) -> bool:
    if not hasattr(select, "poll"):  # Windows lacks it. Elsewhere, select fails for a high file number.
        return bool(select.select([connection], [], [], 0)[0])
    waiting = select.poll()
    waiting.register(connection.fileno(), select.POLLIN)
    return bool(waiting.poll(0))
