"""Lets the workers of one call own their process, because only its end can stop a thread.

A thread of the owner keeps the time limits and the grace period. Once it has had to cancel a job, the process ends:

1. The stacks are printed, the workers stop, and the other jobs have their grace period.
2. The descendants are frozen, and the cancelled jobs are returned with a delay that outlasts the exit.
3. The descendants are killed, and the process exits.

Until step 2, a cancelled job keeps its lease, whatever its handler does. If the owner's thread cannot run, the exit
timer ends the process, which counts as a crash. The sidecar's own limit and grace period come later than both.
"""

from __future__ import annotations

import logging
import math
import os
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import NoReturn, Protocol

from . import _calls, _jobs, _signals, _stacks
from ._clock import read_clock
from ._descendants import Descendants
from ._endpoint import Endpoint
from ._errors import SealMQError, UnavailableError
from ._exit_timer import set_exit_timer
from ._models import Delivery, Document
from ._transport import Transport

_LOOK_EVERY = 0.1
_SETTLE_SECONDS = 1.0
"""How long a cancelled handler has to clean up, and the last result has to reach the cluster."""
_TIMER_AFTER_GRACE = 4.0
_OUTPUT_SECONDS = 1.0
_VERDICT_SECONDS = 3.0
_EXIT_SECONDS = 7.0
"""The most time from the first of the last verdicts to the exit."""
_RETRY_AFTER = _EXIT_SECONDS + 1
BACKSTOP_AFTER = _TIMER_AFTER_GRACE + _EXIT_SECONDS + 4
"""How long after the end of a grace period the sidecar may step in."""


class OwnedWorker(Protocol):
    """The owner calls these methods from its own thread."""

    def is_stopping(self) -> bool: ...

    def request_stop(self) -> None: ...

    def request_cancellation(self, message: Delivery) -> None: ...


@dataclass
class _Job:
    message: Delivery
    worker: OwnedWorker
    times: _jobs.OwnTimes
    runner: object
    """The identifier of its thread, or the coroutine of its task."""
    deadline: float
    has_ended: bool = False
    is_cancelled: bool = False
    is_overdue: bool = False


class Owner:
    def __init__(self, endpoint: Endpoint, plans: Sequence[_jobs.WorkPlan]) -> None:
        self._workers: Sequence[OwnedWorker] = ()
        self._transport = Transport(endpoint)  # It also works without an event loop.
        self._longest_grace = max(plan.own_times.grace for plan in plans)
        self._descendants = Descendants()
        self._watcher = threading.Thread(target=self._watch_jobs, name="sealmq-owner", daemon=True)
        self._has_left = threading.Event()
        self._lock = threading.Lock()
        self._jobs: dict[Delivery, _Job] = {}  # those that run, and those whose results are withheld
        self._stopped_at = math.inf
        self._settled_at = 0.0
        self._is_ending = False
        self._is_exiting = False

    @contextmanager
    def watching(self, workers: Sequence[OwnedWorker]) -> Iterator[None]:
        """Surround their work. If a job was cancelled or is left running, the block ends with the process."""
        self._workers = workers
        self._watcher.start()
        try:
            self._descendants.start_marking()
            yield
        except Exception as error:
            if self._jobs or self._is_ending:  # The caller will not see it.
                _jobs.report_ending(error)
            raise
        finally:
            self._has_left.set()
            self._watcher.join()
            self._descendants.stop_marking()

    def begin_job(self, message: Delivery, worker: OwnedWorker, times: _jobs.OwnTimes, runner: object) -> None:
        """Watch a job. The timer is set before the handler begins, which may hold the GIL."""
        with self._lock:
            self._jobs[message] = _Job(message, worker, times, runner, read_clock() + times.time_limit)
            self._update_timer()

    def end_job(self, message: Delivery, result: Document) -> bool:
        """Report whether the result may be sent. The work of a job that was cancelled may go on in another thread."""
        with self._lock:
            job = self._jobs[message]
            job.has_ended = True
            has_given_up = result["verdict"] == "interrupted" and message.cancelled and job.worker.is_stopping()
            if has_given_up or self._is_exiting or read_clock() >= job.deadline:
                return False
            del self._jobs[message]
            self._settled_at = read_clock() + _SETTLE_SECONDS
            if self._jobs:  # Otherwise the next job or look does it, which spares a busy worker most changes.
                self._update_timer()
            return True

    def _update_timer(self) -> None:
        if self._is_ending or self._has_left.is_set():
            return
        ends = (job.deadline + job.times.grace for job in self._jobs.values())
        set_exit_timer(min(ends, default=math.inf) + _TIMER_AFTER_GRACE)

    def _watch_jobs(self) -> None:
        try:
            while not self._has_left.wait(_LOOK_EVERY):
                self._cancel_due_jobs()
                if self._is_ending and self._are_jobs_over():
                    break
            self._cancel_due_jobs()
        finally:
            if self._is_ending:
                self._end_process()
            set_exit_timer(math.inf)

    def _cancel_due_jobs(self) -> None:
        now = read_clock()
        if any(worker.is_stopping() for worker in self._workers):
            self._stopped_at = min(self._stopped_at, now)
        with self._lock:
            self._update_timer()
            due = [job for job in self._jobs.values() if not job.is_cancelled and self._is_due(job, now)]
        for job in sorted(due, key=lambda job: job.deadline):
            job.is_cancelled = True
            job.is_overdue = job.deadline <= min(now, self._stopped_at + job.times.grace)
            if not self._is_ending:
                self._begin_ending(job)
            job.worker.request_cancellation(job.message)
            self._settled_at = read_clock() + _SETTLE_SECONDS

    def _is_due(self, job: _Job, now: float) -> bool:
        return job.has_ended or self._has_left.is_set() or now >= min(job.deadline, self._stopped_at + job.times.grace)

    def _begin_ending(self, job: _Job) -> None:
        self._stopped_at = min(self._stopped_at, job.deadline, read_clock())
        with self._lock:
            self._is_ending = True
            set_exit_timer(self._stopped_at + self._longest_grace + _TIMER_AFTER_GRACE)
        for worker in self._workers:
            worker.request_stop()
        cause = _describe_limit(job) if job.is_overdue else "a job was still running at the end of the worker's stop"
        error = UnavailableError("timeout", cause, "The process exits after the other jobs, to end this one")
        stack = "" if job.has_ended else _stacks.format_job(job.runner)
        text = f"sealmq: {error}\nThe job:\n{stack}{_stacks.format_threads()}"
        _call_within(_OUTPUT_SECONDS, lambda: _report_cause(error, text))

    def _are_jobs_over(self) -> bool:
        """Report whether each job has finished or was cancelled, or a blocked event loop has outlasted the grace."""
        with self._lock:
            are_cancelled = all(job.is_cancelled and job.message.cancelled for job in self._jobs.values())
        if are_cancelled and read_clock() >= self._settled_at:
            return True
        return read_clock() >= self._stopped_at + self._longest_grace + 2 * _SETTLE_SECONDS

    def _end_process(self) -> NoReturn:
        try:
            with self._lock:
                self._is_exiting = True
                jobs = list(self._jobs.values())
            set_exit_timer(read_clock() + _EXIT_SECONDS)
            _call_within(_OUTPUT_SECONDS, _flush_output)
            self._descendants.freeze_all()
            set_exit_timer(read_clock() + _EXIT_SECONDS)
            _call_within(_VERDICT_SECONDS, lambda: self._return_jobs(jobs))
        finally:
            try:
                self._descendants.kill_all()
                _signals.pass_sigterm_on(_VERDICT_SECONDS)
            finally:
                os._exit(1)

    def _return_jobs(self, jobs: list[_Job]) -> None:
        """Wait until the cluster has the verdicts, because the end of a container also ends its sidecar.

        Only the first overdue job fails. Later ones may have waited behind it, for a lock or a shared thread, or it may
        have waited behind one of them. They count a crash, so that poison isolation tells them apart. That holds for
        all jobs of an event loop that is blocked.
        """
        if not all(job.message.cancelled for job in jobs):
            return
        calls = _calls.settle("nack", [job.message for job in jobs if not job.is_overdue], delay=_RETRY_AFTER)
        if first := min((job for job in jobs if job.is_overdue), key=lambda job: job.deadline, default=None):
            delay = max(first.message._backoff, _RETRY_AFTER)
            calls.append(_calls.nack(first.message, delay, f"timeout: {_describe_limit(first)}", fail=True))
        for call in calls:
            with suppress(SealMQError):  # The lease then ends as in a crash.
                self._transport.perform(call)


def _describe_limit(job: _Job) -> str:
    return f"the job exceeded its time limit of {job.times.time_limit:g}s"


def _report_cause(error: SealMQError, text: str) -> None:
    """Write to standard error as an uncaught exception would. A thread that hangs may have the lock of sys.stderr."""
    with suppress(OSError), open(2, "wb", closefd=False) as stderr:
        stderr.write(text.encode(errors="replace"))
    _jobs.report_ending(error)


def _flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()
    logging.shutdown()


def _call_within(seconds: float, function: Callable[[], None]) -> None:
    """Wait for a function that may block, for a limited time."""
    thread = threading.Thread(target=function, name="sealmq-exit", daemon=True)
    thread.start()
    thread.join(seconds)
