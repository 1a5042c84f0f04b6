"""The connections of one event loop."""

from __future__ import annotations

import asyncio
import os
import sys
import weakref
from collections.abc import AsyncGenerator

from .._pool import Pool
from ._connection import Connection

_CALLS_AT_ONCE = 128
"""Each call under way needs a socket, and macOS allows a process 256 files."""


class LoopPool(Pool[Connection]):
    """Closes its idle connections when they expire, or when the event loop ends."""

    def __init__(self, reuse_within: float) -> None:
        super().__init__(sys.maxsize, reuse_within)
        self.places = asyncio.Semaphore(_CALLS_AT_ONCE)
        self.connections: weakref.WeakSet[Connection] = weakref.WeakSet()
        """It also has those in use."""
        self._loop = asyncio.get_running_loop()
        self._pid = os.getpid()
        self._has_timer = False
        self._closer = self._close_with_loop()

    async def watch_loop(self) -> None:
        await anext(self._closer)

    async def _close_with_loop(self) -> AsyncGenerator[None]:
        """`asyncio.run` ends every generator while it can still close connections. It has no other hook for that."""
        try:
            yield
        finally:
            if self._pid == os.getpid():  # A fork shares the selector, and would remove its parent's sockets from it.
                self.close()

    def release(self, connection: Connection) -> None:
        super().release(connection)
        if not self._has_timer and not self._loop.is_closed():
            self._sweep()

    def _sweep(self) -> None:
        self._has_timer = self._pid == os.getpid() and self.close_expired()
        if self._has_timer:
            self._loop.call_later(self._reuse_within, self._sweep)

    async def abort(self) -> None:
        """Close all connections, so that the calls under way fail."""
        await self._closer.aclose()
        for connection in list(self.connections):
            connection.close()
