"""The message of a task."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from .._errors import NeverAgain
from .._models import Contents
from .._options import Priority
from ..postgres._outbox import OutboxOptions, add_task, prepare_insert
from ..postgres._statements import Statement

if TYPE_CHECKING:
    from django.tasks import TaskResult

_URGENT_FROM = 50

MAX_DEPTH = 256
"""Django reads arguments by recursion, so a worker could fail on deeper ones that their sender had room for."""

NO_DATABASE = "0" * 32
"""A message whose sender keeps no record has this in place of a database's identity."""

_MAX_HOP = timedelta(days=7)
"""By default, the outbox keeps a row for so long, and can repeat it."""

_EARLIEST, _LATEST = datetime(2, 1, 1, tzinfo=UTC), datetime(9999, 12, 30, tzinfo=UTC)
"""Python can hold the times between these in every time zone."""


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
    database: str | None
    """The identity of the database with the task's record. Messages of 0.7.0 and handmade ones have none."""
    queue: str | None
    """The queue's name, if its mailbox does not tell it."""


def build_call(result: TaskResult, names_queue: bool) -> TaskCall:
    task = result.task
    return TaskCall(
        id=result.id,
        task=task.module_path,
        args=result.args,
        kwargs=result.kwargs,
        priority=int(task.priority),
        enqueued_at=result.enqueued_at,
        run_after=task.run_after,
        database=NO_DATABASE,
        queue=str(task.queue_name) if names_queue else None,
    )


def encode_call(call: TaskCall) -> bytes:
    """Raise RecursionError, TypeError or ValueError for arguments that are too deep or not JSON."""
    check_depth([*call.args, *call.kwargs.values()])
    text = json.dumps(
        {
            "database": call.database,
            "id": call.id,
            "task": call.task,
            "args": call.args,
            "kwargs": call.kwargs,
            "priority": call.priority,
            "enqueued_at": call.enqueued_at.isoformat(),
            "run_after": call.run_after and call.run_after.isoformat(),
            **({} if call.queue is None else {"queue": call.queue}),
        },
        separators=(",", ":"),
        ensure_ascii=False,
        allow_nan=False,
    )
    return text.encode(errors="backslashreplace")  # A lone surrogate, as in a file's name, gets the escape of JSON.


def name_database(body: bytes, identity: str) -> bytes:
    """Put an identity into the first field of a body that `build_call` has begun. Its length stays the same."""
    return body.replace(NO_DATABASE.encode(), identity.encode(), 1)


def check_depth(values: list[Any]) -> None:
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
            run_after, database, queue = fields["run_after"], fields.get("database"), fields.get("queue")
            if database is None or (is_identifier(database) and is_identifier(fields["id"])):
                return TaskCall(
                    **{name: fields[name] for name in types},
                    enqueued_at=datetime.fromisoformat(fields["enqueued_at"]),
                    run_after=None if run_after is None else datetime.fromisoformat(run_after),
                    database=database,
                    queue=queue if isinstance(queue, str) else None,
                )
    except KeyError, RecursionError, TypeError, ValueError:
        pass  # Their texts can quote the body.
    raise NeverAgain("the message is not that of a Django task")


def is_identifier(text: object) -> bool:
    return isinstance(text, str) and len(text) == len(NO_DATABASE) and not text.strip("0123456789abcdef")


def limit_time(moment: datetime) -> datetime:
    """Return the nearest time that the database can give back. Without USE_TZ, a time is local, and stays naive."""
    earliest, latest = (limit if moment.tzinfo else limit.replace(tzinfo=None) for limit in (_EARLIEST, _LATEST))
    return min(max(moment, earliest), latest)


def find_wait(call: TaskCall) -> float:
    """Return the seconds until the task may run."""
    return max(limit_time(call.run_after).timestamp() - time.time(), 0) if call.run_after else 0


def limit_delay(seconds: float, ttl: timedelta) -> float:
    """Return the delay of the next hop. The TTL counts from the send, and its other half is for a backlog."""
    return min(seconds, min(ttl / 2, _MAX_HOP).total_seconds())


def prepare_row(call: TaskCall, mailbox: str, body: bytes, delay: float) -> Statement:
    """Return the statement that adds a message to the outbox, or raise InvalidRequestError."""
    options = OutboxOptions(content_type="application/json", delay=delay or None, priority=_choose_priority(call))
    return add_task(prepare_insert(mailbox, body, options), call.id)


def _choose_priority(call: TaskCall) -> Priority | None:
    if call.priority >= _URGENT_FROM:
        return "urgent"
    if call.priority > 0:
        return "high"
    return "low" if call.priority < 0 else None
