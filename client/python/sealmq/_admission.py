"""Decides whether a call of `work` owns its process, and refuses one that cannot."""

from __future__ import annotations

import math
import os
import sys
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from . import _jobs
from ._endpoint import Endpoint
from ._errors import ConfigError, make_config_error
from ._hosts import find_host
from ._options import Handler, WorkOptions
from ._owner import BACKSTOP_AFTER, Owner

_OPT_OUT = "pass own_process=False, with which nothing ends a thread that hangs"

_calls_at_work: list[bool] = []  # For each call of this process, it says whether that owns the process.
_calls_lock = threading.Lock()


@contextmanager
def admitting_call(
    endpoint: Endpoint,
    handlers: Mapping[str, Callable[[Any], object] | Handler],
    options: WorkOptions,
    own_process: bool | None,
    has_stop: bool,
) -> Iterator[tuple[list[_jobs.WorkPlan], Owner | None]]:
    """Surround a call, and give it the plans of its workers, with their owner if the call owns the process."""
    plans = _jobs.plan_all(handlers, options, None)
    if own_process is None:
        own_process = any(plan.time_limit < math.inf for plan in plans)
        if own_process:
            _check_process_is_unshared(has_stop)
    if own_process:
        _check_owner_can_exit()
        plans = _jobs.plan_all(handlers, options, BACKSTOP_AFTER)
    with _registering_call(own_process):
        yield plans, Owner(endpoint, plans) if own_process else None


def _check_process_is_unshared(has_stop: bool) -> None:
    """Refuse to end a process that probably has other work, unless the caller has asked for that."""
    detail = "a worker with a time limit ends its process when a job is overdue"
    hint = f"Pass own_process=True if the process exists for this call. Otherwise {_OPT_OUT}"
    if host := find_host():
        raise _make_refusal(f"{detail}, but this one runs under {host}", hint)
    if has_stop:
        raise _make_refusal(f"{detail}, but stop suggests that the program has other work", hint)


def _check_owner_can_exit() -> None:
    detail = "a worker owns its process, as it does with a time limit, only"
    if sys.platform == "win32":
        raise _make_refusal(
            f"{detail} on Linux and macOS, and not on Windows", f"Exit when work raises, and {_OPT_OUT}"
        )
    if threading.current_thread() is not threading.main_thread():
        raise _make_refusal(f"{detail} in the main thread", f"Call work there, or {_OPT_OUT}")


@contextmanager
def _registering_call(own_process: bool) -> Iterator[None]:
    """Refuse any worker whose jobs the exit of an owner would cut off."""
    calls = _calls_at_work
    with _calls_lock:
        if calls and (own_process or any(calls)):
            raise _make_refusal(
                "a worker that owns its process, as it does with a time limit, cannot run beside another call of work",
                f"Pass all mailboxes to one call of work_all. Or in each call, {_OPT_OUT}",
            )
        calls.append(own_process)
    try:
        yield
    finally:
        calls.remove(own_process)


def _make_refusal(detail: str, hint: str) -> ConfigError:
    error = make_config_error(detail, hint)
    error._is_public = True  # Nobody may be waiting for this thread or task, so the log must explain it.
    return error


def _forget_calls() -> None:
    global _calls_at_work, _calls_lock
    _calls_at_work, _calls_lock = [], threading.Lock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_calls)
