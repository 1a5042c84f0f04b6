"""Makes the requests of the asyncio client."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterable, AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

from .._calls import Call, read_failure
from .._endpoint import REPEAT_AFTER, Endpoint, explain_broken, explain_unreachable, keep_doubt, may_repeat
from .._errors import SealMQError, UnavailableError, make_closed_error
from .._http import Request
from .._upload import Upload
from ._connection import Connection, connect_to_address, connect_to_path
from ._pool import LoopPool


class Transport:
    """The connections to a sidecar. Each process and each event loop has its own."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self._pools: dict[tuple[int, asyncio.AbstractEventLoop], LoopPool] = {}
        self._successes = 0  # of the calls that take a place
        self._closed = False

    async def start_child(self) -> None:
        """Start the child, if there is one and it is not running."""
        if child := self.endpoint.child:
            await _call_in_own_thread(child.ensure_running)

    async def _get_pool(self) -> LoopPool:
        if self._closed:
            raise make_closed_error()
        key = (os.getpid(), asyncio.get_running_loop())
        if key not in self._pools:
            await self._drop_pools(None)  # A program may call asyncio.run for each message.
            self._pools[key] = LoopPool(self.endpoint.limit_reuse())
            await self._pools[key].watch_loop()
        return self._pools[key]

    async def perform[T](self, call: Call[T], upload: Upload | None = None) -> T:
        """Make a request, and return its result. If the connection breaks, repeat it once where that is safe."""
        try:
            status, content = await self._exchange(call, upload)
        except SealMQError as error:
            if upload or not may_repeat(call, error):
                raise
            await asyncio.sleep(REPEAT_AFTER)
            try:
                return call.read_answer(*await self._exchange(call, None))
            except SealMQError as second:
                raise keep_doubt(call, second) from None
        return call.read_answer(status, content)

    async def _exchange(self, call: Call[Any], upload: Upload | None) -> tuple[int, bytes]:
        pool = await self._get_pool()
        # Calls that may last long take no place, and a worker's results must not wait behind sends.
        takes_place = call.wait == 0 and not call.harmless
        if takes_place:
            await self._take_place(pool.places, call)
        try:
            connection = await self._send(pool, call, upload, self.endpoint.limit_answer(call))
            status = connection.answer.status
            if takes_place and status < 400:
                self._successes += 1
            return status, await self._read_and_release(pool, call, connection)
        finally:
            if takes_place:
                pool.places.release()

    async def _take_place(self, places: asyncio.Semaphore, call: Call[Any]) -> None:
        """Wait for as long as other calls succeed, so that only an outage or a call's own timeout ends the wait."""
        limit = self.endpoint.timeout if call.timeout is None else call.timeout
        while places.locked():
            successes = self._successes
            with suppress(TimeoutError):
                await asyncio.wait_for(places.acquire(), limit)
                return
            if successes == self._successes or call.timeout is not None:
                hint = "Check the cluster with: sealmq status"
                raise UnavailableError("timeout", "earlier calls are still under way", hint, retryable=True)
        await places.acquire()

    async def open_answer(self, call: Call[Any], limit: float | None) -> Connection:
        """Make a request, and return its connection. The caller reads the body, and closes it."""
        pool = await self._get_pool()
        connection = await self._send(pool, call, None, limit)
        if (status := connection.answer.status) != 200:
            raise read_failure(status, await self._read_and_release(pool, call, connection))
        return connection

    async def download(self, call: Call[Any]) -> AsyncIterator[bytes]:
        pool = await self._get_pool()
        connection = await self.open_answer(call, self.endpoint.limit_answer(call))
        try:
            while part := await connection.read_part():
                yield part
        except OSError as error:
            raise explain_broken(call, error, self._closed) from error
        finally:
            pool.release(connection)

    async def _send(self, pool: LoopPool, call: Call[Any], upload: Upload | None, limit: float | None) -> Connection:
        """Return the connection on which the head of the answer has arrived."""
        request = Request(self.endpoint, call, upload)
        connection = pool.take() or await self._connect(pool, limit)
        try:
            sending = connection.send(request, None if request.is_whole else _read_chunks(call, upload), limit)
            if call.timeout is not None and not request.is_whole and not upload:
                sending = asyncio.wait_for(sending, limit)  # Only a stream has the call's timeout for each piece.
            await sending
        except BaseException as error:
            connection.close()
            if isinstance(error, OSError):
                raise explain_broken(call, error, self._closed) from error
            raise
        return connection

    async def _read_and_release(self, pool: LoopPool, call: Call[Any], connection: Connection) -> bytes:
        try:
            return await connection.read_document()
        except OSError as error:
            raise explain_broken(call, error, self._closed) from error
        finally:
            pool.release(connection)

    async def _connect(self, pool: LoopPool, limit: float | None) -> Connection:
        if self._closed:
            raise make_closed_error()
        try:
            connection = await self._open_connection(limit)
        except OSError as error:
            raise explain_unreachable(error) from error
        if self._closed:
            connection.close()
            raise make_closed_error()
        pool.connections.add(connection)
        return connection

    async def _open_connection(self, limit: float | None) -> Connection:
        """Open a connection. That restarts a child that has died."""
        child, timeout = self.endpoint.child, self.endpoint.timeout
        if not child:
            return await connect_to_address(self.endpoint.address, min(limit or timeout, timeout))
        try:
            return await connect_to_path(child.find_socket() or await _call_in_own_thread(child.ensure_running))
        except OSError:
            return await connect_to_path(await _call_in_own_thread(child.ensure_running))

    async def close(self) -> None:
        self._closed = True
        await self._drop_pools(asyncio.get_running_loop())
        if self.endpoint.child:
            await _call_in_own_thread(self.endpoint.child.close)
        await asyncio.sleep(0)  # The event loop closes the sockets in its next round.

    async def _drop_pools(self, ending: asyncio.AbstractEventLoop | None) -> None:
        """Close this process's connections of one event loop, and of all that have ended."""
        for (pid, loop), pool in self._pools.copy().items():
            if pid == os.getpid() and (loop is ending or loop.is_closed()):
                self._pools.pop((pid, loop), None)
                await pool.abort()


async def _call_in_own_thread[T](function: Callable[[], T]) -> T:
    """Like `asyncio.to_thread`, whose pool may be full of the application's calls that hang."""
    pool = ThreadPoolExecutor(1, "sealmq-child")
    try:
        return await asyncio.get_running_loop().run_in_executor(pool, function)
    finally:
        pool.shutdown(wait=False)


async def _read_chunks(call: Call[Any], upload: Upload | None) -> AsyncIterator[bytes]:
    if not upload:
        yield call.body or b""
        return
    upload.has_begun = True
    if not isinstance(upload.source, AsyncIterable):
        chunks = upload.read_chunks()
        while (chunk := await _read_in_thread(chunks)) is not None:
            yield chunk
        return
    try:
        async for part in upload.source:
            yield upload.check_chunk(part)
    except Exception as error:
        upload.failure = error
        raise


async def _read_in_thread(chunks: Iterator[bytes]) -> bytes | None:
    return await asyncio.to_thread(lambda: next(chunks, None))
