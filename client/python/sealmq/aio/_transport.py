"""Makes the requests of the asyncio client, with aiohttp."""

from __future__ import annotations

import asyncio
import io
import os
import ssl
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any

import aiohttp
from yarl import URL

from .._calls import Call, read_failure
from .._endpoint import (
    REPEAT_AFTER,
    REUSE_WITHIN,
    Endpoint,
    explain_broken,
    explain_unreachable,
    keep_doubt,
    may_repeat,
)
from .._errors import SealMQError, UnavailableError, make_closed_error
from .._upload import Upload

_CHUNK_BYTES = 256 << 10
_CALLS_AT_ONCE = 128
"""Each call under way needs a socket, and macOS allows a process 256 files."""


class Transport:
    """The connections to a sidecar. Each process and each event loop has its own."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self._sessions: dict[tuple[int, asyncio.AbstractEventLoop, str | None], aiohttp.ClientSession] = {}
        self._places: dict[aiohttp.ClientSession, asyncio.Semaphore] = {}
        self._successes = 0  # of the calls that take a place
        self._closed = False

    async def start_child(self) -> str | None:
        """Start the child, if there is one and it is not running. Return the path of its socket."""
        child = self.endpoint.child
        return await _call_in_own_thread(child.ensure_running) if child else None

    async def _get_session(self) -> aiohttp.ClientSession:
        child = self.endpoint.child
        path = (child.find_socket() or await self.start_child()) if child else None
        if self._closed:
            raise make_closed_error()
        key = (os.getpid(), asyncio.get_running_loop(), path)
        if key not in self._sessions:
            await self._close_sessions(None)  # A program may call asyncio.run for each message.
        if key not in self._sessions:
            self._sessions[key] = aiohttp.ClientSession(
                connector=self._make_connector(path),
                cookie_jar=aiohttp.DummyCookieJar(),
                skip_auto_headers=["Content-Type", "Accept-Encoding"],
            )
            self._places[self._sessions[key]] = asyncio.Semaphore(_CALLS_AT_ONCE)
        return self._sessions[key]

    def _make_connector(self, path: str | None) -> aiohttp.BaseConnector:
        if path:
            return aiohttp.UnixConnector(path, limit=0, keepalive_timeout=REUSE_WITHIN)
        ca_file = self.endpoint.ca_file
        return aiohttp.TCPConnector(limit=0, ssl=ssl.create_default_context(cafile=ca_file) if ca_file else True)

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
        # Calls that may last long take no place, and a worker's results must not wait behind sends.
        places = await self._take_place(call) if call.wait == 0 and not call.harmless else None
        try:
            async with await self._request(call, upload, self.endpoint.limit_answer(call)) as answer:
                if places and answer.ok:
                    self._successes += 1
                return answer.status, await self._read_all(call, answer)
        finally:
            if places:
                places.release()

    async def _take_place(self, call: Call[Any]) -> asyncio.Semaphore:
        """Wait for as long as other calls succeed, so that only an outage or a call's own timeout ends the wait."""
        places = self._places[await self._get_session()]
        limit = self.endpoint.timeout if call.timeout is None else call.timeout
        while True:
            successes = self._successes
            with suppress(TimeoutError):
                await asyncio.wait_for(places.acquire(), limit if places.locked() else None)
                return places
            if successes == self._successes or call.timeout is not None:
                hint = "Check the cluster with: sealmq status"
                raise UnavailableError("timeout", "earlier calls are still under way", hint, retryable=True)

    async def _read_all(self, call: Call[Any], answer: aiohttp.ClientResponse) -> bytes:
        try:
            return await answer.read()
        except (TimeoutError, aiohttp.ClientError) as error:
            raise self._explain(call, error) from error

    async def open_answer(self, call: Call[Any], limit: float | None) -> aiohttp.ClientResponse:
        """Make a request whose answer the caller reads and closes. The limit is for each read."""
        answer = await self._request(call, None, limit)
        if answer.status == 200:
            return answer
        async with answer:
            raise read_failure(answer.status, await self._read_all(call, answer))

    async def download(self, call: Call[Any]) -> AsyncIterator[bytes]:
        async with await self.open_answer(call, self.endpoint.limit_answer(call)) as answer:
            try:
                async for chunk in answer.content.iter_any():
                    yield chunk
            except aiohttp.ClientError as error:
                raise self._explain(call, error) from error

    async def _request(self, call: Call[Any], upload: Upload | None, limit: float | None) -> aiohttp.ClientResponse:
        try:
            try:
                return await self._send(call, upload, limit)
            except aiohttp.ClientConnectorError:
                if not await self.start_child():
                    raise
                return await self._send(call, upload, limit)
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
            raise explain_unreachable(error) from error
        except (TimeoutError, aiohttp.ClientError) as error:
            raise self._explain(call, error) from error

    async def _send(self, call: Call[Any], upload: Upload | None, limit: float | None) -> aiohttp.ClientResponse:
        headers = self.endpoint.build_headers(call)
        if upload and upload.length is not None:
            headers["Content-Length"] = str(upload.length)
        body: Any = call.body
        watch = _WriteWatch(limit) if upload and limit and call.timeout is not None else None
        if upload:
            body = watch.follow(_read_chunks(upload)) if watch else _read_chunks(upload)
        elif body and len(body) > _CHUNK_BYTES:
            body = io.BytesIO(body)  # One big write would block the event loop.
        session = await self._get_session()
        # A Unix socket connects at once, so only a blocked event loop could exceed a limit.
        connect_limit = None if self.endpoint.child else self.endpoint.timeout
        total = limit if call.timeout is not None and not upload else None  # It also limits the writing of the body.
        answering = session.request(
            call.method,
            URL(self.endpoint.url + self.endpoint.build_target(call), encoded=True),
            data=body,
            headers=headers,
            allow_redirects=False,
            timeout=aiohttp.ClientTimeout(total=total, sock_connect=connect_limit, sock_read=limit),
        )
        return await (watch.await_answer(answering) if watch else answering)

    def _explain(self, call: Call[Any], error: Exception) -> SealMQError:
        if self._closed:
            return keep_doubt(call, make_closed_error())
        return explain_broken(call, isinstance(error, TimeoutError))

    async def close(self) -> None:
        self._closed = True
        await self._close_sessions(asyncio.get_running_loop())
        if self.endpoint.child:
            await _call_in_own_thread(self.endpoint.child.close)

    async def _close_sessions(self, ending: asyncio.AbstractEventLoop | None) -> None:
        """Close this process's sessions of one event loop, and of all that have ended."""
        for (pid, loop, path), session in self._sessions.copy().items():
            if pid == os.getpid() and (loop is ending or loop.is_closed()):
                self._sessions.pop((pid, loop, path), None)
                self._places.pop(session, None)
                await session.close()


async def _call_in_own_thread[T](function: Callable[[], T]) -> T:
    """Like `asyncio.to_thread`, whose pool may be full of the application's calls that hang."""
    pool = ThreadPoolExecutor(1, "sealmq-child")
    try:
        return await asyncio.get_running_loop().run_in_executor(pool, function)
    finally:
        pool.shutdown(wait=False)


class _WriteWatch:
    """Limits the writing of each chunk of a stream, which aiohttp does not. The source may take any time."""

    def __init__(self, limit: float) -> None:
        self._limit = limit
        self._stalled = asyncio.get_running_loop().create_future()

    async def follow(self, chunks: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
        async for chunk in chunks:
            timer = asyncio.get_running_loop().call_later(self._limit, self._stalled.cancel)
            try:
                yield chunk
            finally:
                timer.cancel()

    async def await_answer(self, answering: Awaitable[aiohttp.ClientResponse]) -> aiohttp.ClientResponse:
        request = asyncio.ensure_future(answering)
        try:
            await asyncio.wait([request, self._stalled], return_when=asyncio.FIRST_COMPLETED)
        finally:
            is_cut = request.cancel()
        if is_cut:
            raise TimeoutError
        return request.result()


async def _read_chunks(upload: Upload) -> AsyncIterator[bytes]:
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
