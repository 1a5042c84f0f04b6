"""Turns SIGTERM and Ctrl-C into a graceful stop of the main thread's workers."""

import os
import signal
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from types import FrameType
from typing import Any

_DEFAULTS: dict[signal.Signals, Any] = {signal.SIGTERM: signal.SIG_DFL, signal.SIGINT: signal.default_int_handler}
_USUAL_SWITCH_SECONDS = 0.005

# With asyncio, the main thread can have several workers.
_stops: set[Callable[[], object]] = set()
_was_interrupted = False


class _Claim:
    """SIGTERM stops the workers in place of an earlier handler, which gets the signal afterwards."""

    def __init__(self) -> None:
        self.holders = 1
        self.is_owed = False
        self.is_due = False
        self.is_paid = threading.Event()
        self.earlier = signal.getsignal(signal.SIGTERM)

    def handle_signal(self, number: int, frame: FrameType | None) -> None:
        self.is_owed = True
        if self.is_due:
            with suppress(BaseException):  # The process is exiting with an error, and SystemExit must not change that.
                _release_sigterm()
        elif not self.holders and callable(self.earlier):  # A later handler has put this one back, or calls it.
            self.earlier(number, frame)
        else:
            _handle_signal(number, frame)


_claim: _Claim | None = None


@contextmanager
def stopping_at_signals(stop: Callable[[], object], has_event: bool, is_owner: bool) -> Iterator[None]:
    """Call stop at SIGTERM and Ctrl-C. After Ctrl-C, the last worker raises it.

    Another handler of Ctrl-C stays in place. So does one of SIGTERM if the call has an event, which that can set.
    """
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _stops.add(stop)
    for number, default in _DEFAULTS.items():
        if signal.getsignal(number) == default:
            signal.signal(number, _handle_signal)
    # A signal that is ignored, or that a program around Python handles, has no callable handler.
    takes_sigterm = is_owner or (not has_event and callable(signal.getsignal(signal.SIGTERM)))
    try:
        with _claiming_sigterm() if takes_sigterm else nullcontext():
            yield
    finally:
        _stops.discard(stop)
        if not _stops:
            interrupted = _was_interrupted
            _reset()
            if interrupted:
                raise KeyboardInterrupt


@contextmanager
def _claiming_sigterm() -> Iterator[None]:
    """Let SIGTERM stop the workers, whatever handler it has. Calls that overlap share one claim."""
    global _claim
    if _claim is None:
        _claim = _Claim()
        signal.signal(signal.SIGTERM, _claim.handle_signal)
    else:
        _claim.holders += 1
    claim = _claim
    try:
        yield
    finally:
        claim.holders -= 1
        if not claim.holders:
            _release_sigterm()


def _release_sigterm() -> None:
    """Give SIGTERM back to its earlier handler, and call that if the signal has come."""
    claim = _drop_claim()
    if claim and claim.is_owed:
        try:
            if callable(claim.earlier):
                claim.earlier(signal.SIGTERM, sys._getframe())
        finally:
            claim.is_paid.set()


def pass_sigterm_on(within: float) -> None:
    """Have the main thread call `_release_sigterm`, and wait for that. This is for another thread."""
    claim, main = _claim, threading.main_thread().ident
    if claim and claim.is_owed and main:
        claim.is_due = True
        sys.setswitchinterval(_USUAL_SWITCH_SECONDS)  # Otherwise a busy handler could keep the main thread waiting.
        signal.pthread_kill(main, signal.SIGTERM)
        claim.is_paid.wait(within)


def _drop_claim() -> _Claim | None:
    global _claim
    claim, _claim = _claim, None
    if claim and signal.getsignal(signal.SIGTERM) == claim.handle_signal:
        signal.signal(signal.SIGTERM, claim.earlier or signal.SIG_DFL)  # Python cannot restore a handler of C code.
    return claim


def _reset() -> None:
    global _was_interrupted
    _drop_claim()
    _stops.clear()
    _was_interrupted = False
    for number in _DEFAULTS:
        _restore_default(number)


def _restore_default(number: signal.Signals) -> None:
    if signal.getsignal(number) is _handle_signal:
        signal.signal(number, _DEFAULTS[number])


def _handle_signal(number: int, _: object) -> None:
    global _was_interrupted
    if number == signal.SIGINT:
        _was_interrupted = True
        _restore_default(signal.SIGINT)  # A second Ctrl-C does not wait.
    for stop in list(_stops):
        stop()


if hasattr(os, "register_at_fork"):  # A fork has no workers, and SIGTERM must end it even while it runs C code.
    os.register_at_fork(after_in_child=_reset)
