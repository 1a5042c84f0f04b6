"""The worker of the blocking client.

A reader thread queues the jobs of the sidecar's stream, and a pool of threads calls the handler. A supervisor thread
reports their results, sends heartbeats, and opens a new stream if one breaks. The calling thread only waits, so
an exception from a signal handler can interrupt nothing but that.
"""

from __future__ import annotations

import contextvars
import inspect
import math
import queue
import socket
import threading
from collections.abc import Callable, Sequence
from contextlib import nullcontext, suppress
from typing import Protocol

from . import _calls, _jobs
from ._clock import read_clock
from ._connection import Connection
from ._errors import SealMQError
from ._forks import keep_from_forks
from ._message import Message
from ._models import Delivery, Document
from ._owner import Owner
from ._scopes import CacheScope, FlaskScope, Hook, MisuseError
from ._sentry import SentryScope
from ._signals import stopping_at_signals
from ._tracing import Tracer
from ._transport import Transport

_POLL_SECONDS = 0.05


class StopEvent(Protocol):
    """An Event of threading or multiprocessing."""

    def is_set(self) -> bool: ...


class _Stream:
    """One connection on which the sidecar sends jobs."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.socket = connection.socket
        self.socket.settimeout(None)
        keep_from_forks(self.socket)
        self.worker_id = ""
        self.pulse = _jobs.Pulse()
        self.running: dict[str, Message] = {}
        self.has_ended = False
        self.error: SealMQError | None = None

    def cut(self) -> None:
        """End the stream as a crash would, unless the sidecar has ended it."""
        if not self.has_ended:
            with suppress(OSError):
                self.socket.shutdown(socket.SHUT_RDWR)


def run_workers(workers: Sequence[Worker], stop: StopEvent | None, owner: Owner | None) -> None:
    """Work until a stop or the end of one worker, and raise what has ended the first."""

    def stop_all() -> None:
        for worker in workers:
            worker.stop()

    with (
        stopping_at_signals(stop_all, stop is not None, owner is not None),
        owner.watching(workers) if owner else nullcontext(),
    ):
        if stop is not None and stop.is_set():
            stop_all()
        try:
            for worker in workers:
                worker.start()
            await_workers(workers, stop)
        except BaseException:
            try:  # The stop is graceful, unless one was already under way or another exception follows.
                if not any(worker.is_stopping() for worker in workers):
                    stop_all()
                    await_workers(workers)
            finally:
                for worker in workers:
                    worker.abort()
            raise
        _jobs.raise_first([worker.raised for worker in sorted(workers, key=lambda w: w.raised_at) if worker.raised])


def await_workers(workers: Sequence[Worker], stop: StopEvent | None = None) -> None:
    """Wait until all workers have ended or are late. One that stops takes the others with it."""
    while running := [worker for worker in workers if not worker.check_end()]:
        if len(running) < len(workers) or any(w.is_stopping() for w in running) or (stop is not None and stop.is_set()):
            for worker in running:
                worker.stop()
        running[0].has_ended.wait(_POLL_SECONDS)


class Worker:
    def __init__(self, transport: Transport, tracer: Tracer, plan: _jobs.WorkPlan, owner: Owner | None) -> None:
        self._owner = owner
        self._transport = transport
        self._tracer = tracer
        self._plan = plan
        self._context = contextvars.copy_context()
        self._flask = FlaskScope()
        self.caches = CacheScope()
        self._judge = _jobs.Judge()
        self._jobs: queue.SimpleQueue[tuple[_Stream, Message] | None] = queue.SimpleQueue()
        # None only wakes the supervisor.
        self._results: queue.SimpleQueue[tuple[_Stream, Document] | None] = queue.SimpleQueue()
        self._streams: list[_Stream] = []  # the present one, and earlier ones whose jobs still run
        self._stop_by: float | None = None
        self._threads: list[threading.Thread] = []  # those that call the handler
        self.raised: BaseException | None = None
        self.raised_at = math.inf
        self.has_ended = threading.Event()

    def start(self) -> None:
        _start_thread("sealmq-worker", self._supervise)

    def check_end(self) -> bool:
        """Report whether the worker has ended, or is late. The supervisor may be waiting for a frozen sidecar."""
        if self.has_ended.is_set():
            return True
        if self._stop_by is not None and read_clock() >= self._stop_by:
            self._end_with(_jobs.make_late_error())
            self.abort()
            return True
        if self._has_stuck_orphan():
            self._end_with(_jobs.make_stuck_error(self._plan))
        return False

    def _has_stuck_orphan(self) -> bool:
        """Whether a job whose stream has ended ignores its time limit. No sidecar watches such a job."""
        due = read_clock() - self._plan.overrun
        ended = [stream for stream in self._streams if stream.has_ended]
        return any(message._deadline < due for stream in ended for message in list(stream.running.values()))

    def stop(self) -> None:
        """Begin a graceful stop. It takes no lock, so a signal handler can call it."""
        if self._stop_by is None:
            self._stop_by = read_clock() + self._plan.stop_within
            self._results.put(None)

    def is_stopping(self) -> bool:
        return self._stop_by is not None

    def request_stop(self) -> None:
        self.stop()

    def request_cancellation(self, message: Delivery) -> None:
        message._cancelled = True

    def is_own_thread(self) -> bool:
        return threading.current_thread() in self._threads

    def abort(self) -> None:
        self._stop_by = 0
        for stream in list(self._streams):
            stream.cut()
        self._results.put(None)

    def _supervise(self) -> None:
        try:
            for _ in range(self._plan.concurrency):
                self._threads.append(_start_thread("sealmq-handler", self._handle_jobs))
            self._follow_streams()
        except BaseException as error:
            self._end_with(error)
        finally:
            for _ in range(self._plan.concurrency):
                self._jobs.put(None)
            self.has_ended.set()

    def _follow_streams(self) -> None:
        failures = 0
        while self._stop_by is None:
            began = read_clock()
            try:
                self._follow_stream()
            except SealMQError as error:
                is_late = self._stop_by is not None and error.code == "timeout"
                if is_late or not error.retryable:
                    raise
                failures = 0 if read_clock() - began > 10 else failures
                _jobs.report_interruption(error, failures)
                self._pause(_jobs.choose_pause(failures))
                failures += 1
        while any(stream.running and stream.error for stream in self._streams):
            self._settle_orphans(self._take_results(self._stop_by))

    def _pause(self, seconds: float) -> None:
        until = read_clock() + seconds
        while self._stop_by is None and read_clock() < until:
            self._settle_orphans(self._take_results(until))

    def _follow_stream(self) -> None:
        """Report the results of a new stream until it ends."""
        stream = _Stream(self._transport.open_answer(self._plan.start))
        self._streams = [earlier for earlier in self._streams if earlier.running] + [stream]
        _start_thread("sealmq-reader", lambda: self._read_events(stream))
        try:
            self._report_results(stream)
        finally:
            stream.cut()
        if error := stream.pulse.refusal or stream.error:
            raise error

    def _report_results(self, stream: _Stream) -> None:
        has_asked_to_stop = False
        while not stream.has_ended:
            due = min(stream.pulse.due, math.inf if self._stop_by is None else self._stop_by)
            taken = self._take_results(None if due == math.inf else due)
            results = [result for source, result in taken if source is stream]
            try:
                # The stop comes first, or an interrupted message would come back to this worker.
                if self._stop_by is not None and stream.worker_id and not has_asked_to_stop:
                    has_asked_to_stop = True
                    self._transport.perform(_jobs.stop_worker(stream.worker_id))
                if results:
                    stream.pulse.note_request()
                    self._transport.perform(_jobs.finish_jobs(stream.worker_id, results))
                elif read_clock() >= stream.pulse.due:
                    self._send_heartbeat(stream)
                taken = [(source, result) for source, result in taken if source is not stream]
            except SealMQError as error:
                if not stream.pulse.outlasts(error):
                    stream.cut()
            self._settle_orphans(taken)

    def _send_heartbeat(self, stream: _Stream) -> None:
        stream.pulse.note_request()
        try:
            self._transport.perform(_jobs.send_heartbeat(stream.worker_id))
        except SealMQError as error:
            if not stream.pulse.outlasts_heartbeat(error):
                stream.cut()

    def _take_results(self, until: float | None) -> list[tuple[_Stream, Document]]:
        """Wait for results or a wake-up. Raise an error if the worker should have stopped by now."""
        if self._stop_by is not None and read_clock() >= self._stop_by:
            raise _jobs.make_late_error()
        taken = []
        with suppress(queue.Empty):
            item = self._results.get(timeout=None if until is None else max(until - read_clock(), 0))
            while True:
                if item:
                    taken.append(item)
                    item[0].running.pop(item[1]["handle"], None)
                if len(taken) == _jobs.MAX_RESULTS:
                    break
                item = self._results.get_nowait()
        return taken

    def _settle_orphans(self, orphans: list[tuple[_Stream, Document]]) -> None:
        """Acknowledge the jobs that have succeeded after their stream ended. The leases of the others expire."""
        done = [result["handle"] for _, result in orphans if result["verdict"] == "done"]
        for call in _calls.settle("ack", done):
            with suppress(SealMQError):
                self._transport.perform(call)

    def _read_events(self, stream: _Stream) -> None:
        splitter = _jobs.LineSplitter()
        stream.error = _jobs.make_lost_error()
        try:
            while chunk := stream.connection.read_part():
                for event in splitter.feed(chunk):
                    self._follow_event(stream, event)
        except OSError, ValueError:
            pass
        finally:
            for message in list(stream.running.values()):
                message._cancelled = True
            stream.has_ended = True
            stream.connection.close()
            self._results.put(None)

    def _follow_event(self, stream: _Stream, event: Document) -> None:
        if event["kind"] == "Job":
            message = Message(event["message"], self._transport, self._tracer)
            _jobs.note_backoff(message, event)
            stream.running[message.handle] = message
            self._jobs.put((stream, message))
        elif event["kind"] == "JobCancelled":
            with suppress(KeyError):
                _jobs.cancel_job(stream.running[event["handle"]], event)
        elif event["kind"] == "Heartbeat":
            stream.socket.settimeout(_jobs.HEARTBEAT_EVERY * _jobs.MAX_MISSED_HEARTBEATS)
        elif event["kind"] == "WorkerStarted":
            stream.worker_id = event["worker"]
            self._send_heartbeat(stream)
            self._results.put(None)
        elif event["kind"] == "WorkerEnded":
            stream.error = _jobs.read_ending(event)

    def _handle_jobs(self) -> None:
        for stream, message in iter(self._jobs.get, None):
            result = _jobs.make_interrupted_result(message)
            if not message.cancelled:
                if self._owner:
                    self._owner.begin_job(message, self, self._plan.own_times, threading.get_ident())
                result = self._context.copy().run(self._run_job, message)
                if self._owner and not self._owner.end_job(message, result):
                    continue
            message._deadline = math.inf
            self._results.put((stream, result))

    def _run_job(self, message: Message) -> Document:
        _jobs.set_deadlines(message, self._plan)
        sentry = SentryScope()
        with sentry.surround_job():
            try:
                self._call_handler(message)
            except BaseException as error:
                if isinstance(error, _jobs.ENDS_WORKER):
                    self._end_with(error)
                return self._judge.judge(message, error, sentry)
            return self._judge.judge(message, None, sentry)

    def _call_handler(self, message: Message) -> None:
        around = self._plan.around
        with (
            self._tracer.trace_handler(self._plan.mailbox, message),
            self._flask.surround_job(),
            self.caches.surround_job(),
            Hook(around(message)) if around else nullcontext(),
            self._judge.fork_exit,
        ):
            if inspect.isawaitable(self._plan.handler(message)):  # Its work has not begun.
                raise MisuseError("the handler is async: use sealmq.aio.connect")

    def _end_with(self, error: BaseException) -> None:
        if self.raised is None:
            self.raised, self.raised_at = error, read_clock()
        self.stop()


def _start_thread(name: str, function: Callable[[], None]) -> threading.Thread:
    """Start a thread with the context variables of this one. A handler that hangs must not keep the process alive."""
    thread = threading.Thread(target=contextvars.copy_context().run, args=(function,), name=name, daemon=True)
    thread.start()
    return thread
