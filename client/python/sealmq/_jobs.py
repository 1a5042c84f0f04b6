"""What the blocking worker and the asyncio worker share.

A worker is a stream of jobs from the sidecar. The sidecar extends their leases, keeps ordering keys in order, computes
backoffs and isolates poison messages. This package only calls the handler, and reports how that has ended.
"""

from __future__ import annotations

import inspect
import json
import logging
import math
import threading
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from ._calls import Call, build_mailbox_path, clamp_delay, make_json_call, shorten_reason
from ._clock import read_clock
from ._errors import (
    NeverAgain,
    NotNow,
    SealMQError,
    UnavailableError,
    make_argument_error,
    parse_problem,
    unwrap_verdict,
)
from ._forks import ForkExit
from ._models import Delivery, Document
from ._options import Handler, WorkOptions, check_names, encode_fields, to_seconds
from ._scopes import MisuseError
from ._sentry import SentryScope

_log = logging.getLogger("sealmq")

MAX_RESULTS = 250
"""The most results in one request. Even with long reasons, they stay below its size limit."""
_DEFAULT_GRACE = 20.0
_AFTER_GRACE = 7.0
"""The sidecar ends a worker five seconds after its grace period. This leaves it the time to say so."""
_MIN_OVERRUN = 1.0
"""The least time that a handler has to end after its time limit, as in the sidecar."""
HEARTBEAT_EVERY = 10.0
MAX_MISSED_HEARTBEATS = 6
"""A stream that has had a heartbeat counts as broken once it misses so many."""
BEAT_EVERY = 3.0
"""How often a worker without results says that its process runs. After ten silent seconds, it gets no more jobs."""
ENDS_WORKER = (KeyboardInterrupt, SystemExit, MisuseError)
"""Any other exception of a handler only fails its job."""
_MIN_DELAY = 0.1
_REPORT_EVERY = 10.0


@dataclass(frozen=True)
class OwnTimes:
    """The times that the caller has asked for. A worker that owns its process keeps them itself."""

    time_limit: float
    grace: float


@dataclass(frozen=True)
class WorkPlan:
    """The checked options of a worker."""

    mailbox: str
    handler: Callable[[Any], object]
    around: Callable[[Any], object] | None
    start: Call[None]
    concurrency: int
    stop_within: float
    time_limit: float
    """Infinite if there is none. The sidecar enforces it, except for the jobs of a stream that has broken."""
    overrun: float
    """How long a handler may go on after its time limit."""
    own_times: OwnTimes


def plan_all(
    handlers: Mapping[str, Callable[[Any], object] | Handler], defaults: WorkOptions, backstop_after: float | None
) -> list[WorkPlan]:
    """With `backstop_after`, the sidecar steps in only so long after the longest grace period."""
    if not isinstance(handlers, Mapping) or not handlers:
        raise TypeError("handlers must be a dict with a handler for each mailbox, and must not be empty")
    check_names(defaults, WorkOptions)
    workers = []
    for mailbox, given in handlers.items():
        handler = given if isinstance(given, Handler) else Handler(given)
        own: Any = {name: value for name, value in handler.options.items() if value is not None}
        workers.append((mailbox, handler.function, defaults | own))
    backstop = None
    if backstop_after is not None:
        backstop = max(_read_times(options).grace for _, _, options in workers) + backstop_after
    return [_plan_work(*worker, backstop) for worker in workers]


def _read_times(options: WorkOptions) -> OwnTimes:
    limit, grace = options.get("time_limit"), options.get("grace")
    limit_seconds = 0 if limit is None else to_seconds("time_limit", limit)
    return OwnTimes(limit_seconds or math.inf, _DEFAULT_GRACE if grace is None else to_seconds("grace", grace))


def _is_function(value: object) -> bool:
    """Calling a generator function runs none of its code, so every message would be acknowledged unseen."""
    return callable(value) and not inspect.isgeneratorfunction(value) and not inspect.isasyncgenfunction(value)


def _plan_work(
    mailbox: str, handler: Callable[[Any], object], options: WorkOptions, backstop: float | None
) -> WorkPlan:
    if not _is_function(handler):
        raise TypeError("the handler must be a function that takes a message, and not a generator")
    around = options.pop("around", None)
    if around is not None and not _is_function(around):
        raise TypeError("around must be a function that returns a context manager: decorate it with @contextmanager")
    concurrency = options.get("concurrency")
    if concurrency is not None and not (isinstance(concurrency, int) and 1 <= concurrency <= 1000):
        raise make_argument_error("concurrency must be an integer from 1 to 1000")
    own_times = _read_times(options)
    if backstop is not None:
        options["grace"] = backstop
        options["time_limit"] = own_times.time_limit + backstop if own_times.time_limit < math.inf else None
    path = build_mailbox_path(mailbox, "/work", **options)
    start = Call("POST", path, lambda _: None, repeatable=True, harmless=True)
    times = _read_times(options)
    overrun = max(times.grace, _MIN_OVERRUN)
    stop_within = times.grace + _AFTER_GRACE
    return WorkPlan(
        mailbox, handler, around, start, concurrency or 1, stop_within, times.time_limit, overrun, own_times
    )


def finish_jobs(worker: str, results: Sequence[Document]) -> Call[None]:
    call = make_json_call("POST", f"/v1/workers/{worker}/results", {"results": results}, lambda _: None)
    call.repeatable = call.harmless = True
    return call


def send_heartbeat(worker: str) -> Call[None]:
    return Call("POST", f"/v1/workers/{worker}/heartbeat", lambda _: None, repeatable=True, harmless=True)


def stop_worker(worker: str) -> Call[None]:
    return Call("POST", f"/v1/workers/{worker}/stop", lambda _: None, repeatable=True, harmless=True)


class Pulse:
    """Says when the worker of a stream must send a heartbeat, and whether a failed request ends the stream.

    The first heartbeat precedes the first handler, which may keep all other Python code from running.
    """

    def __init__(self) -> None:
        self.due = math.inf
        self.refusal: SealMQError | None = None
        """The error of a sidecar that takes no heartbeats. It ends the worker."""
        self._first_refusal = math.inf

    def note_request(self) -> None:
        self.due = read_clock() + BEAT_EVERY

    def outlasts(self, error: SealMQError) -> bool:
        """Report whether the stream may stay open after a request for its worker has failed."""
        if error.code != "lease_lost":
            return False
        # The last line of the stream is on its way, unless the request has reached another sidecar.
        self._first_refusal = min(self._first_refusal, read_clock())
        return read_clock() - self._first_refusal < BEAT_EVERY

    def outlasts_heartbeat(self, error: SealMQError) -> bool:
        """Like `outlasts`, for a heartbeat. It can wait for the next one."""
        if error.code == "unsupported":
            self.refusal = error
        return error.retryable or self.outlasts(error)


class LineSplitter:
    """Parses the chunks of a stream into its events."""

    def __init__(self) -> None:
        self._parts: list[bytes] = []

    def feed(self, chunk: bytes) -> list[Document]:
        self._parts.append(chunk)
        if b"\n" not in chunk:
            return []
        *lines, rest = b"".join(self._parts).split(b"\n")
        self._parts = [rest]
        return [json.loads(line) for line in lines]


def read_ending(event: Document) -> SealMQError | None:
    return parse_problem(event["error"]) if "error" in event else None


def make_lost_error() -> SealMQError:
    return UnavailableError("unreachable", "the worker has lost its sidecar", "Start it again", retryable=True)


def make_late_error() -> SealMQError:
    return UnavailableError(
        "timeout", "the worker has not stopped in time", "Its unfinished messages are delivered again", "unknown"
    )


def make_stuck_error(plan: WorkPlan) -> SealMQError:
    detail = (
        f"stopped because a handler was still running {plan.overrun:g}s after its time limit of {plan.time_limit:g}s"
    )
    return UnavailableError("timeout", detail, "Exit the process to end the handler, or let the worker own it")


def note_backoff(message: Delivery, event: Document) -> None:
    message._backoff = event.get("backoff_ms", 0) / 1000


def set_deadlines(message: Delivery, plan: WorkPlan) -> None:
    now = read_clock()
    message._deadline = now + plan.time_limit
    message._grace_ends = now + plan.own_times.time_limit + plan.own_times.grace


def cancel_job(message: Delivery, event: Document) -> None:
    message._is_overdue = event.get("overdue", False)
    message._cancelled = True


def choose_pause(failures: int) -> float:
    """Return how long to wait before connecting a worker again."""
    return min(0.05 * 2.0 ** min(failures, 10), 5.0)


class Judge:
    """Turns the end of a handler into the result of its job, and reports failures."""

    def __init__(self) -> None:
        self.fork_exit = ForkExit()
        self._lock = threading.Lock()
        self._next_report = 0.0
        self._unreported = 0

    def judge(self, message: Delivery, error: BaseException | None, sentry: SentryScope) -> Document:
        self.fork_exit.check(error)  # A hook can fork too.
        if error is None and message._has_failed_nack:
            error = RuntimeError("the handler has returned after its nack had failed")
        if error is None:
            return {"handle": message.handle, "verdict": "done"}
        raised, error = error, unwrap_verdict(error)
        if isinstance(error, NotNow):
            delay = max(clamp_delay(error.seconds), _MIN_DELAY)
            return {"handle": message.handle, "verdict": "not_now", **encode_fields({"delay": delay})}
        is_final = isinstance(error, NeverAgain)
        has_given_up = message.cancelled and not message._is_overdue and not is_final
        if has_given_up or isinstance(error, KeyboardInterrupt | MisuseError):
            return make_interrupted_result(message)
        sentry.report_failure(raised)
        with suppress(Exception):  # An odd exception can break its own formatting, and the job still needs a result.
            self._report_failure(message, error, is_final or message.last_try)
        verdict = "never_again" if is_final else "failed"
        return {"handle": message.handle, "verdict": verdict, "reason": shorten_reason(_describe(error))}

    def _report_failure(self, message: Delivery, error: BaseException, is_dead: bool) -> None:
        fate = "becomes a dead letter" if is_dead else "will be retried"
        if _log.hasHandlers():
            _log.error("message %d of %s has failed, and %s", message.seq, message.mailbox, fate, exc_info=error)
            return
        # Nobody has chosen where the log goes, so it gets no name and no text that may be confidential.
        with self._lock:
            if read_clock() < self._next_report:
                self._unreported += 1
                return
            self._next_report = read_clock() + _REPORT_EVERY
            unreported, self._unreported = self._unreported, 0
        more = f" ({unreported} more have failed since the last report)" if unreported else ""
        stack = "".join(traceback.format_tb(error.__traceback__)).rstrip()
        _log.error("sealmq: a handler raised %s, and its message %s%s\n%s", type(error).__name__, fate, more, stack)


def make_interrupted_result(message: Delivery) -> Document:
    return {"handle": message.handle, "verdict": "interrupted"}


def _describe(error: BaseException) -> str:
    try:
        text = str(error)
    except Exception:
        text = ""
    if isinstance(error, NeverAgain) and text:
        return text
    return f"{type(error).__name__}: {text}" if text else type(error).__name__


@contextmanager
def reporting_ending() -> Iterator[None]:
    """Log the error that ends a call of work. Nobody may be waiting for its thread or its task."""
    try:
        yield
    except Exception as error:
        report_ending(error)
        raise


def raise_first(errors: Sequence[BaseException]) -> None:
    """Raise the first of the errors that have ended the workers of a call, and log the others."""
    for error in errors[1:]:
        report_ending(error)
    if errors:
        raise errors[0]


def report_ending(error: BaseException) -> None:
    if not isinstance(error, Exception):  # Ctrl-C is no error, and SystemExit was logged as the failure of its job.
        return
    if _log.hasHandlers() or (isinstance(error, SealMQError) and error._is_public):
        _log.error("an error ends a worker: %s", _describe(error))
    else:  # As with a failure, the text may have a name.
        _log.error(
            "sealmq: an error ends a worker: %s", error.code if isinstance(error, SealMQError) else type(error).__name__
        )


def report_interruption(error: SealMQError, failures: int) -> None:
    """Log why a worker connects again. After the first few times, that is about once a minute."""
    if failures % 12 == 0:
        _log.warning("a worker waits for its sidecar: %s", error)
