"""Ends the process at a set time, with the stacks of its threads, even if one of them holds the GIL.

The timer is that of faulthandler, of which a process has only one. It is left alone until a time is set.
"""

import faulthandler
import math
import os
import threading

from ._clock import read_clock

_STDERR = 2
_TOLERANCE = 1.0
"""How much too early the timer may be. Each change starts a thread, which would be costly for every job."""
_MAX_SECONDS = 1e8

_lock = threading.RLock()
_exit_at = math.inf


def set_exit_timer(exit_at: float) -> None:
    """Replace the time at which the process ends. Infinity stops the timer."""
    global _exit_at
    with _lock:
        if _exit_at <= exit_at <= _exit_at + _TOLERANCE:
            return
        _stop_timer()
        _exit_at = exit_at
        _start_timer()


def _start_timer() -> None:
    if _exit_at < math.inf:
        seconds = min(max(_exit_at - read_clock(), 0.001), _MAX_SECONDS)
        faulthandler.dump_traceback_later(seconds, exit=True, file=_STDERR)


def _stop_timer() -> None:
    if _exit_at < math.inf:
        faulthandler.cancel_dump_traceback_later()


def _pause_for_fork() -> None:
    """A fork lacks the timer's thread, and would wait for it without end at its exit."""
    _lock.acquire()
    _stop_timer()


def _resume_after_fork() -> None:
    try:
        _start_timer()
    finally:
        _lock.release()


def _forget_in_fork() -> None:
    global _lock, _exit_at
    _lock, _exit_at = threading.RLock(), math.inf


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_pause_for_fork, after_in_parent=_resume_after_fork, after_in_child=_forget_in_fork)
