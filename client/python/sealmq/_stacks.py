"""Describes where threads and tasks are. A stack has lines of source, and no values."""

import sys
import threading
import traceback
from typing import Any


def format_threads() -> str:
    """Return the stacks of the other threads. Threads that are at the same place share one."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    by_stack: dict[str, list[str]] = {}
    for ident, frame in sys._current_frames().items():
        if ident != threading.get_ident():
            by_stack.setdefault("".join(traceback.format_stack(frame)), []).append(names.get(ident, "unnamed"))
    return "".join(f"{len(group)} thread(s) like {group[0]}:\n{stack}" for stack, group in by_stack.items())


def format_job(runner: Any) -> str:
    """Return the stack of a thread, by its identifier, or of a task's coroutine with all that it awaits."""
    if isinstance(runner, int):
        frame = sys._current_frames().get(runner)
        return "".join(traceback.format_stack(frame)) if frame else ""
    frames = []
    while frame := getattr(runner, "cr_frame", None):
        frames.append((frame, frame.f_lineno))
        runner = runner.cr_await
    return "".join(traceback.StackSummary.extract(frames).format())
