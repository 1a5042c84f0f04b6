"""Turns SIGTERM and Ctrl-C into a graceful stop of the main thread's workers."""

import os
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

_DEFAULTS: dict[signal.Signals, Any] = {signal.SIGTERM: signal.SIG_DFL, signal.SIGINT: signal.default_int_handler}

# With asyncio, the main thread can have several workers. Each is listed with the ID of its process.
_stops: list[tuple[int, Callable[[], object]]] = []
_was_interrupted = False


@contextmanager
def stopping_at_signals(stop: Callable[[], object]) -> Iterator[None]:
    """Call stop at a signal for which the application has no handler. After Ctrl-C, the last worker raises it."""
    global _was_interrupted
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    entry = (os.getpid(), stop)
    _stops.append(entry)
    for number, default in _DEFAULTS.items():
        if signal.getsignal(number) == default:
            signal.signal(number, _handle_signal)
    try:
        yield
    finally:
        _stops.remove(entry)
        if not _list_own_stops():
            for number in _DEFAULTS:
                _restore_default(number)
            interrupted, _was_interrupted = _was_interrupted, False
            if interrupted:
                raise KeyboardInterrupt


def _list_own_stops() -> list[Callable[[], object]]:
    return [stop for pid, stop in _stops if pid == os.getpid()]


def _restore_default(number: signal.Signals) -> None:
    if signal.getsignal(number) is _handle_signal:
        signal.signal(number, _DEFAULTS[number])


def _handle_signal(number: int, _: object) -> None:
    global _was_interrupted
    stops = _list_own_stops()
    if not stops:  # This is a fork, such as one of a pool that a handler uses.
        _restore_default(signal.Signals(number))
        signal.raise_signal(number)
        return
    if number == signal.SIGINT:
        _was_interrupted = True
        _restore_default(signal.SIGINT)  # A second Ctrl-C does not wait.
    for stop in stops:
        stop()
