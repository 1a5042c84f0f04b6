"""The asyncio client."""

from __future__ import annotations

import asyncio
import inspect
import os
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Iterable, Mapping
from datetime import datetime
from typing import NoReturn, Unpack

from .. import _calls, _client, _jobs
from .._admission import admitting_call
from .._clock import read_clock
from .._endpoint import choose_endpoint
from .._errors import SealMQError, make_closed_error
from .._help import describe_like, list_options
from .._models import Contents, Deleted, Mailbox, Published, Requeued, Restore, Sent, StoredMessage
from .._options import (
    Body,
    ConnectOptions,
    Duration,
    Handler,
    MessageOptions,
    Outgoing,
    ReceiveOptions,
    RequestOptions,
    SendOptions,
    State,
    WorkOptions,
    to_bytes,
    to_seconds,
)
from .._owner import Owner
from .._settings import MailboxSettings
from .._tracing import make_tracer
from .._upload import Stream, Upload
from ._message import Message
from ._shield import shield_from_anyio
from ._transport import Transport
from ._worker import Worker, run_workers


@list_options
def connect(path: str | os.PathLike[str] | None = None, **options: Unpack[ConnectOptions]) -> Client:
    """Like `sealmq.connect`, but the child starts with `async with` or with the first call. It needs no event loop."""
    return Client(path, **options)


@describe_like(_client.Client)
class Client:
    """The connection of one service, for asyncio. It has the methods of `sealmq.Client`."""

    def __init__(self, path: str | os.PathLike[str] | None = None, **options: Unpack[ConnectOptions]) -> None:
        self._transport = Transport(choose_endpoint(path, options))
        self._tracer = make_tracer(options.get("tracing"))
        self._workers: dict[Worker, int] = {}  # each with the ID of its process
        self._is_closing = False

    async def __aenter__(self) -> Client:
        await self._transport.start_child()
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __reduce__(self) -> NoReturn:
        raise TypeError("a client cannot be pickled: call sealmq.aio.connect in the other process")

    async def close(self) -> None:
        workers = [worker for worker, pid in self._workers.items() if pid == os.getpid()]
        if any(worker.is_own_task() for worker in workers):
            raise RuntimeError("a handler cannot close its client: set the event that work has as stop")
        self._is_closing = True
        for worker in workers:
            worker.stop()
        with shield_from_anyio():
            for worker in workers:
                await worker.has_ended.wait()
            await self._transport.close()

    async def is_ready(self) -> bool:
        try:
            await self._transport.perform(_calls.check_ready())
        except SealMQError:
            return False
        return True

    async def last_restore(self) -> Restore | None:
        return await self._transport.perform(_calls.last_restore())

    async def send(
        self,
        mailbox: str,
        body: Body | Stream | AsyncIterable[bytes],
        *,
        timeout: Duration | None = None,
        **options: Unpack[SendOptions],
    ) -> Sent:
        """Like `sealmq.Client.send`, also for an async iterable. If the call is cancelled, it may still be stored.

        Args:
            timeout: How long this call waits, in place of the client's timeout. For a stream, it applies to each piece.
        """
        if isinstance(body, Body):
            call = _calls.send(mailbox, to_bytes(body), timeout, options)
            with self._tracer.trace_send("send", mailbox, call):
                return await self._transport.perform(call)
        call = _calls.send(mailbox, None, timeout, options)
        with self._tracer.trace_send("send", mailbox, call), Upload(body) as upload:
            return await self._transport.perform(call, upload)

    async def send_batch(
        self,
        mailbox: str,
        messages: Iterable[Body | Outgoing],
        *,
        owner: str | None = None,
        timeout: Duration | None = None,
    ) -> list[Sent]:
        batch = _calls.Batch(mailbox, messages, owner, timeout)
        for call in iter(batch.build_next_call, None):
            try:
                with self._tracer.trace_send("send", mailbox, call):
                    batch.note_results(await self._transport.perform(call))
            except SealMQError as error:
                batch.note_failure(error)
        return batch.finish()

    async def publish(
        self,
        topic: str,
        body: Body,
        *,
        owners: Iterable[str] = (),
        require_all: bool = False,
        timeout: Duration | None = None,
        **options: Unpack[MessageOptions],
    ) -> Published:
        call = _calls.publish(topic, body, owners, require_all, timeout, options)
        with self._tracer.trace_send("publish", topic, call):
            return await self._transport.perform(call)

    async def request(
        self,
        mailbox: str,
        body: Body,
        *,
        reply_to: str,
        timeout: Duration | None = None,
        **options: Unpack[RequestOptions],
    ) -> Contents:
        call = _calls.request(mailbox, body, reply_to, timeout, options)
        with self._tracer.trace_send("send", mailbox, call):
            return await self._transport.perform(call)

    async def work(
        self,
        mailbox: str,
        handler: Callable[[Message], Awaitable[object]],
        *,
        stop: asyncio.Event | None = None,
        own_process: bool | None = None,
        **options: Unpack[WorkOptions],
    ) -> None:
        """Run a task with the handler for each message. Cancelling the call stops the worker gracefully too.

        A handler is cancelled at its `time_limit`, when its lease is lost, or when the grace period is over. Its
        result counts as in `sealmq.Client.work`. The worker also stops when the event `stop` is set.

        Args:
            own_process: As in `sealmq.Client.work`. With False, a thread that a cancelled handler has awaited goes on.
        """
        await self.work_all({mailbox: handler}, stop=stop, own_process=own_process, **options)

    async def work_all(
        self,
        handlers: Mapping[str, Callable[[Message], Awaitable[object]] | Handler],
        *,
        stop: asyncio.Event | None = None,
        own_process: bool | None = None,
        **options: Unpack[WorkOptions],
    ) -> None:
        admitting = admitting_call(self._transport.endpoint, handlers, options, own_process, stop is not None)
        with _jobs.reporting_ending(), admitting as (plans, owner):
            await self._run_workers(plans, stop, owner)

    async def _run_workers(self, plans: list[_jobs.WorkPlan], stop: asyncio.Event | None, owner: Owner | None) -> None:
        if stop is not None and not inspect.iscoroutinefunction(stop.wait):
            raise TypeError("stop must be an asyncio.Event")
        if self._is_closing:
            raise make_closed_error()
        workers = [Worker(self._transport, self._tracer, plan, owner) for plan in plans]
        self._workers.update(dict.fromkeys(workers, os.getpid()))
        try:
            await run_workers(workers, stop, owner)
        finally:
            for worker in workers:
                worker.caches.close()
                del self._workers[worker]

    async def receive(
        self, mailbox: str, *, max_messages: int = 1, wait: Duration = 0, **options: Unpack[ReceiveOptions]
    ) -> list[Message]:
        deadline = read_clock() + to_seconds("wait", wait)
        while True:
            call = _calls.receive(mailbox, max_messages, deadline - read_clock(), options)
            found = await self._transport.perform(call)
            if found or read_clock() >= deadline:
                return [Message(document, self._transport, self._tracer) for document in found]

    async def ack(self, *messages: Message | str) -> None:
        for call in _calls.settle("ack", messages):
            await self._transport.perform(call)

    async def open_body(self, message: Contents) -> AsyncIterator[bytes]:
        """Yield the body of any message in chunks. A large body is intact only if no error ends the loop."""
        if not message.is_large:
            yield message.body
            return
        async for chunk in self._transport.download(_calls.download(message)):
            yield chunk

    async def ensure_mailbox(
        self, mailbox: str, *, signed: bool = False, prolong: bool = False, **settings: Unpack[MailboxSettings]
    ) -> Mailbox:
        return await self._transport.perform(_calls.ensure_mailbox(mailbox, signed, prolong, settings))

    async def show_mailbox(self, mailbox: str) -> Mailbox:
        return await self._transport.perform(_calls.show_mailbox(mailbox))

    async def mailboxes(self, pattern: str | None = None) -> AsyncIterator[Mailbox]:
        after = None
        while True:
            page, after = await self._transport.perform(_calls.list_mailboxes(pattern, after))
            for mailbox in page:
                yield mailbox
            if not after:
                return

    async def purge_mailbox(self, mailbox: str, *, states: Iterable[State] | None = None) -> int:
        return await self._transport.perform(_calls.purge_mailbox(mailbox, states))

    async def delete_messages(self, mailbox: str, seqs: Iterable[int], *, leased: bool = False) -> Deleted:
        calls = _calls.delete_messages(mailbox, seqs, leased)
        return _calls.add_up_deleted([await self._transport.perform(call) for call in calls])

    async def delete_mailbox(self, mailbox: str) -> None:
        await self._transport.perform(_calls.delete_mailbox(mailbox))

    async def peek(self, mailbox: str, *, states: Iterable[State] | None = None) -> AsyncIterator[StoredMessage]:
        wanted, after = _calls.list_states(states), None
        while True:
            page, after = await self._transport.perform(_calls.peek(mailbox, wanted, after))
            for stored in page:
                yield stored
            if not after:
                return

    def dead_letters(self, mailbox: str) -> AsyncIterator[StoredMessage]:
        return self.peek(mailbox, states=["dead"])

    async def requeue(self, mailbox: str, seqs: Iterable[int]) -> Requeued:
        calls = _calls.move_dead_letters("requeue", mailbox, seqs)
        return _calls.add_up([await self._transport.perform(call) for call in calls])

    async def retry_now(self, mailbox: str, seqs: Iterable[int]) -> int:
        return sum([await self._transport.perform(call) for call in _calls.retry_now(mailbox, seqs)])

    async def retry_all_now(self, mailbox: str) -> int:
        return await self._transport.perform(_calls.retry_all_now(mailbox))

    async def discard_dead(self, mailbox: str, seqs: Iterable[int]) -> int:
        calls = _calls.move_dead_letters("discard", mailbox, seqs)
        return _calls.add_up([await self._transport.perform(call) for call in calls]).messages

    async def cancel_sent(self, mailbox: str, ids: Iterable[str]) -> int:
        return sum([await self._transport.perform(call) for call in _calls.cancel_sent(mailbox, ids)])

    async def cancel_scheduled(self, mailbox: str, seqs: Iterable[int]) -> int:
        return sum([await self._transport.perform(call) for call in _calls.cancel_scheduled(mailbox, seqs)])

    async def replay(
        self, mailbox: str, *, start: str | int | datetime | None = None, follow: bool = False, strict: bool = False
    ) -> AsyncIterator[StoredMessage]:
        replay = _calls.Replay(mailbox, start, follow, strict)
        while not replay.has_ended:
            try:
                page = await self._transport.perform(replay.build_next_call())
            except SealMQError as error:
                if not replay.outlasts(error):
                    raise
                await asyncio.sleep(1)
            else:
                for stored in page:
                    yield stored
