"""Turns SIGTERM and Ctrl-C into a graceful stop of the main thread's workers."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

_DEFAULTS: dict[signal.Signals, Any] = {signal.SIGTERM: signal.SIG_DFL, signal.SIGINT: signal.default_int_handler}

# With asyncio, the main thread can have several workers.
_stops: set[Callable[[], object]] = set()
_was_interrupted = False


@contextmanager
def stopping_at_signals(stop: Callable[[], object]) -> Iterator[None]:
    """Call stop at a signal for which the application has no handler. After Ctrl-C, the last worker raises it."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _stops.add(stop)
    for number, default in _DEFAULTS.items():
        if signal.getsignal(number) == default:
            signal.signal(number, _handle_signal)
    try:
        yield
    finally:
        _stops.discard(stop)
        if not _stops:
            interrupted = _was_interrupted
            _reset()
            if interrupted:
                raise KeyboardInterrupt


def _reset() -> None:
    global _was_interrupted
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
