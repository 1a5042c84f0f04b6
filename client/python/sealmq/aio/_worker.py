"""The worker of the asyncio client.

One task reads the sidecar's stream, and starts a task for each job. Another reports their results, and sends
heartbeats. The caller's task only waits, so that its cancellation can become a graceful stop.
"""

from __future__ import annotations

import asyncio
import inspect
import json
import logging
import math
from collections.abc import Awaitable, Sequence
from contextlib import nullcontext, suppress

from .. import _calls, _jobs
from .._clock import read_clock
from .._errors import SealMQError
from .._forks import keep_from_forks
from .._models import Delivery, Document
from .._owner import Owner
from .._scopes import CacheScope, FlaskScope, Hook
from .._sentry import SentryScope
from .._signals import stopping_at_signals
from .._tracing import Tracer
from ._connection import Connection
from ._message import Message
from ._shield import shield_from_anyio
from ._transport import Transport

_log = logging.getLogger("sealmq")

_EXIT_SECONDS = 10.0
"""How long an event loop may go on after a signal has stopped its workers, before that is reported."""


class _Stream:
    """One connection on which the sidecar sends jobs."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.worker_id = ""
        self.pulse = _jobs.Pulse()
        self.running: dict[str, Message] = {}
        self.results: list[Document] = []
        self.has_news = asyncio.Event()
        self.has_ended = False
        self._has_timer = False
        self.missed_heartbeats = 0
        self.watchdog: asyncio.TimerHandle | None = None
        keep_from_forks(connection)

    async def await_news(self) -> None:
        """Wait for news, or until a heartbeat is due."""
        if not self._has_timer and not self.has_ended and self.pulse.due < math.inf:
            self._has_timer = True  # Results put the heartbeat off, but a timer for each of them would be costly.
            asyncio.get_running_loop().call_later(self.pulse.due - read_clock(), self._end_timer)
        await self.has_news.wait()

    def _end_timer(self) -> None:
        self._has_timer = False
        self.has_news.set()

    def watch_heartbeats(self) -> None:
        """Close the stream once it has fallen silent. A blocked event loop counts as one missed heartbeat at most."""
        if self.missed_heartbeats >= _jobs.MAX_MISSED_HEARTBEATS:
            self.connection.close()
            return
        self.missed_heartbeats += 1
        self.watchdog = asyncio.get_running_loop().call_later(_jobs.HEARTBEAT_EVERY, self.watch_heartbeats)


async def run_workers(workers: Sequence[Worker], stop: asyncio.Event | None, owner: Owner | None) -> None:
    """Work until a stop or the end of one worker, and raise what has ended the first."""
    loop = asyncio.get_running_loop()
    signalled = asyncio.Event()
    errors: list[BaseException] = []
    running = [asyncio.ensure_future(worker.run(errors)) for worker in workers]
    events = [signalled, stop, *(worker.stopping for worker in workers)]
    reasons = [asyncio.ensure_future(event.wait()) for event in events if event]
    try:
        with (
            stopping_at_signals(lambda: loop.call_soon_threadsafe(signalled.set), stop is not None, owner is not None),
            owner.watching(workers) if owner else nullcontext(),
        ):
            try:
                await asyncio.wait([*running, *reasons], return_when=asyncio.FIRST_COMPLETED)
            finally:
                for worker in workers:
                    worker.stop()
                with shield_from_anyio():
                    await asyncio.wait(running)
            if signalled.is_set():
                loop.call_later(_EXIT_SECONDS, _report_lingering)
            _jobs.raise_first(errors)
    finally:
        for task in reasons:
            task.cancel()
        for worker in workers:
            worker.abort()


def _report_lingering() -> None:
    _log.warning("a signal has stopped the workers, but other tasks keep the process alive: end them when work returns")


class Worker:
    def __init__(self, transport: Transport, tracer: Tracer, plan: _jobs.WorkPlan, owner: Owner | None) -> None:
        self._owner = owner
        self._loop = asyncio.get_running_loop()
        self._transport = transport
        self._tracer = tracer
        self._plan = plan
        self._flask = FlaskScope()
        self.caches = CacheScope()
        self._judge = _jobs.Judge()
        self._places = asyncio.Semaphore(plan.concurrency)  # The jobs of a broken stream may still have some.
        self._tasks: set[asyncio.Task[None]] = set()
        self._handling: dict[Delivery, asyncio.Task[None]] = {}
        self._stream: _Stream | None = None
        self._following: asyncio.Task[None] | None = None
        self._errors: list[BaseException] = []
        self.stopping = asyncio.Event()
        self.has_ended = asyncio.Event()

    async def run(self, errors: list[BaseException]) -> None:
        """Work until a stop, and add what has ended the worker to the errors. A task must not raise SystemExit."""
        self._errors = errors
        following = self._following = asyncio.ensure_future(self._follow_streams())
        stopping = asyncio.ensure_future(self.stopping.wait())
        try:
            await asyncio.wait([following, stopping], return_when=asyncio.FIRST_COMPLETED)
            await asyncio.wait([following], timeout=self._plan.stop_within)
            if not following.done():
                raise _jobs.make_late_error()
            following.result()
        except Exception as error:
            errors.append(error)
        finally:
            stopping.cancel()
            self.abort()

    def abort(self) -> None:
        """End the worker without waiting for its jobs."""
        if self.has_ended.is_set():
            return
        self.stopping.set()
        self.has_ended.set()
        for task in filter(None, (self._following, *self._tasks)):
            task.cancel()

    def _end_with(self, error: BaseException) -> None:
        self._errors.append(error)
        self.stop()

    def stop(self) -> None:
        """Begin a graceful stop."""
        self.stopping.set()
        if self._stream:
            self._stream.has_news.set()

    def is_stopping(self) -> bool:
        return self.stopping.is_set()

    def request_stop(self) -> None:
        self._loop.call_soon_threadsafe(self.stop)

    def request_cancellation(self, message: Delivery) -> None:
        self._loop.call_soon_threadsafe(self._cancel_job, message, {})

    def _cancel_job(self, message: Delivery, event: Document) -> None:
        _jobs.cancel_job(message, event)
        if message in self._handling:
            self._handling[message].cancel()

    def is_own_task(self) -> bool:
        return asyncio.current_task() in self._tasks

    async def _follow_streams(self) -> None:
        failures = 0
        while not self.stopping.is_set():
            began = read_clock()
            try:
                await self._follow_stream()
            except SealMQError as error:
                is_late = self.stopping.is_set() and error.code == "timeout"
                if is_late or not error.retryable:
                    raise
                failures = 0 if read_clock() - began > 10 else failures
                _jobs.report_interruption(error, failures)
                with suppress(TimeoutError):
                    await asyncio.wait_for(self.stopping.wait(), _jobs.choose_pause(failures))
                failures += 1
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def _follow_stream(self) -> None:
        """Start the jobs of a new stream until it ends."""
        stream = self._stream = _Stream(await self._transport.open_answer(self._plan.start, None))
        self._start_task(self._report_results(stream))
        splitter = _jobs.LineSplitter()
        try:
            while chunk := await stream.connection.read_part():
                stream.missed_heartbeats = 0
                for event in splitter.feed(chunk):
                    if event["kind"] == "WorkerEnded":
                        return _raise_ending(event)
                    if event["kind"] == "WorkerStarted":
                        stream.worker_id = event["worker"]
                        await self._send_heartbeat(stream)
                        stream.has_news.set()
                    self._follow_event(stream, event)
        except OSError, json.JSONDecodeError:
            pass
        finally:
            stream.has_ended = True
            stream.has_news.set()
            stream.connection.close()
            if stream.watchdog:
                stream.watchdog.cancel()
            for message in stream.running.values():
                message._cancelled = True
                if message in self._handling and message._deadline < math.inf and not self.has_ended.is_set():
                    self._start_task(self._limit_orphan(message, self._handling[message]))
        raise stream.pulse.refusal or _jobs.make_lost_error()

    async def _limit_orphan(self, message: Message, handling: asyncio.Task[None]) -> None:
        """Enforce the time limit of a job whose stream has ended. No sidecar watches such a job."""
        await asyncio.wait([handling], timeout=max(message._deadline - read_clock(), 0))
        if not message._is_overdue:
            handling.cancel()
        await asyncio.wait([handling], timeout=self._plan.overrun)
        if not handling.done():
            self._end_with(_jobs.make_stuck_error(self._plan))

    def _follow_event(self, stream: _Stream, event: Document) -> None:
        if event["kind"] == "Job":
            message = Message(event["message"], self._transport, self._tracer)
            _jobs.note_backoff(message, event)
            stream.running[message.handle] = message
            self._start_task(self._handle_job(stream, message))
        elif event["kind"] == "JobCancelled" and event["handle"] in stream.running:
            self._cancel_job(stream.running[event["handle"]], event)
        elif event["kind"] == "Heartbeat" and not stream.watchdog:
            stream.watch_heartbeats()

    def _start_task(self, work: Awaitable[None]) -> None:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _report_results(self, stream: _Stream) -> None:
        """Report the results of a stream until it has ended, and all its jobs too."""
        has_asked_to_stop = False
        while not stream.has_ended or stream.running or stream.results:
            if not stream.results:
                await stream.await_news()
            stream.has_news.clear()
            results, stream.results = stream.results[: _jobs.MAX_RESULTS], stream.results[_jobs.MAX_RESULTS :]
            if stream.has_ended:
                await self._settle_orphans(results)
                continue
            try:
                # The stop comes first, or an interrupted message would come back to this worker.
                if self.stopping.is_set() and stream.worker_id and not has_asked_to_stop:
                    has_asked_to_stop = True
                    await self._transport.perform(_jobs.stop_worker(stream.worker_id))
                if results:
                    stream.pulse.note_request()
                    await self._transport.perform(_jobs.finish_jobs(stream.worker_id, results))
                elif read_clock() >= stream.pulse.due:
                    await self._send_heartbeat(stream)
            except SealMQError as error:
                if not stream.pulse.outlasts(error):
                    stream.connection.close()
                await self._settle_orphans(results)

    async def _send_heartbeat(self, stream: _Stream) -> None:
        stream.pulse.note_request()
        try:
            await self._transport.perform(_jobs.send_heartbeat(stream.worker_id))
        except SealMQError as error:
            if not stream.pulse.outlasts_heartbeat(error):
                stream.connection.close()

    async def _settle_orphans(self, results: list[Document]) -> None:
        """Acknowledge the jobs that have succeeded after their stream ended. The leases of the others expire."""
        for call in _calls.settle("ack", [result["handle"] for result in results if result["verdict"] == "done"]):
            with suppress(SealMQError):
                await self._transport.perform(call)

    async def _handle_job(self, stream: _Stream, message: Message) -> None:
        result, may_report = _jobs.make_interrupted_result(message), True
        try:
            async with self._places:
                if not message.cancelled:
                    sentry = SentryScope()
                    with sentry.surround_job():
                        result = await self._call_handler(message, sentry)
                    may_report = not self._owner or self._owner.end_job(message, result)
        finally:
            del stream.running[message.handle]
            if may_report:
                stream.results.append(result)
            stream.has_news.set()

    async def _call_handler(self, message: Message, sentry: SentryScope) -> Document:
        task = asyncio.current_task()
        assert task
        self._handling[message] = task
        if self._owner:
            self._owner.begin_job(message, self, self._plan.own_times, task.get_coro())
        _jobs.set_deadlines(message, self._plan)
        try:
            with (
                self._tracer.trace_handler(self._plan.mailbox, message),
                self._flask.surround_job(),
                self.caches.surround_job(),
            ):
                if self._plan.around:
                    async with Hook(self._plan.around(message)):
                        await self._await_handler(message)
                else:
                    await self._await_handler(message)
        except BaseException as error:
            # Unless the worker is ending, a cancellation comes from what the handler awaits, and is a failure.
            if isinstance(error, asyncio.CancelledError) and self.stopping.is_set():
                message._cancelled = True
            elif isinstance(error, _jobs.ENDS_WORKER):
                self._end_with(error)
            return self._judge.judge(message, error, sentry)
        finally:
            del self._handling[message]
        return self._judge.judge(message, None, sentry)

    async def _await_handler(self, message: Message) -> None:
        """Call the handler. A coroutine that an async handler returns has not begun, so it is part of the job."""
        with self._judge.fork_exit:
            returned = self._plan.handler(message)
            if inspect.isawaitable(returned):
                returned = await returned
            while inspect.iscoroutine(returned):
                returned = await returned


def _raise_ending(event: Document) -> None:
    error = _jobs.read_ending(event)
    if error:
        raise error
