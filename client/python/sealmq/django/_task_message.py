"""The message of a task."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from django.tasks import Task, TaskResult

from .._errors import NeverAgain
from .._models import Contents
from .._options import Priority

_URGENT_FROM = 50

MAX_DEPTH = 256
"""Django reads arguments by recursion, so a worker could fail on deeper ones that their sender had room for."""


@dataclass(frozen=True, repr=False)
class TaskCall:
    """What a message asks for."""

    id: str
    task: str
    args: list[Any]
    kwargs: dict[str, Any]
    priority: int
    enqueued_at: datetime
    run_after: datetime | None


def encode_call(result: TaskResult) -> bytes:
    """Raise RecursionError, TypeError or ValueError for arguments that are too deep or not JSON."""
    _check_depth([*result.args, *result.kwargs.values()])
    task = result.task
    text = json.dumps(
        {
            "id": result.id,
            "task": task.module_path,
            "args": result.args,
            "kwargs": result.kwargs,
            "priority": int(task.priority),
            "enqueued_at": result.enqueued_at.isoformat(),
            "run_after": task.run_after and task.run_after.isoformat(),
        },
        separators=(",", ":"),
        ensure_ascii=False,
        allow_nan=False,
    )
    return text.encode(errors="backslashreplace")  # A lone surrogate, as in a file's name, gets the escape of JSON.


def _check_depth(values: list[Any]) -> None:
    for _ in range(MAX_DEPTH):
        nested = [value for value in values if isinstance(value, list | dict)]
        if not nested:
            return
        values = [item for value in nested for item in (value.values() if isinstance(value, dict) else value)]
    if any(isinstance(value, list | dict) for value in values):
        raise RecursionError


def decode_call(message: Contents) -> TaskCall:
    """Read a message, or raise NeverAgain. Unknown fields are ignored, so that a later version can add some."""
    try:
        fields = message.json()
        types = {"id": str, "task": str, "args": list, "kwargs": dict, "priority": int}
        if all(isinstance(fields[name], kind) for name, kind in types.items()):
            run_after = fields["run_after"]
            return TaskCall(
                **{name: fields[name] for name in types},
                enqueued_at=datetime.fromisoformat(fields["enqueued_at"]),
                run_after=None if run_after is None else datetime.fromisoformat(run_after),
            )
    except KeyError, RecursionError, TypeError, ValueError:
        pass  # Their texts can quote the body.
    raise NeverAgain("the message is not that of a Django task")


def choose_priority(task: Task) -> Priority | None:
    if task.priority >= _URGENT_FROM:
        return "urgent"
    if task.priority > 0:
        return "high"
    return "low" if task.priority < 0 else None
