"""The changes of a task's record.

    ready -> running -> successful      Every copy of the message meets the record, and only one can start the task.
      ^         |
      +---------+-----> dead            A copy that arrives for a dead or lost task runs it: somebody has sent it.
      +---------------> lost
    undone                              The message names this database, which had no record of it. It never runs.
    cancelled                           It follows any state but successful, and running in a worker that lives.

A worker never waits for a record's lock, which an application's transaction can hold after `cancel`.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

from .._models import Contents
from . import errors
from ._frames import describe_fate, make_printable
from ._sql import run_sql
from ._task_message import NO_DATABASE, TaskCall, is_identifier, limit_delay, limit_time

_MAX_NAME_LENGTH = 500
_SHORTEST_HOP = 30
"""This is half the lowest TTL that a mailbox can have."""

IS_WORKER_HEARD = "EXISTS (SELECT FROM sealmq_worker WHERE id = {worker} AND alive_until > clock_timestamp())"
_HAS_SESSION = "EXISTS (SELECT FROM pg_stat_activity WHERE application_name = 'sealmq_worker ' || {worker})"
IS_WORKER_ALIVE = f"({IS_WORKER_HEARD} OR {_HAS_SESSION})"
"""A worker lives while it has its session, and for a while after each sign of life. `_presence` gives both."""

IS_ABANDONED = f"""(state = 'running' AND last_attempted_at < clock_timestamp() - interval '10 seconds'
    AND NOT {IS_WORKER_ALIVE.format(worker="(sealmq_task.worker_ids ->> -1)")})"""


def add_error(errors: str) -> str:
    """Return the SQL that appends a JSON array to a record's errors."""
    return f"errors = jsonb_path_query_array(errors || {errors}, '$[last - 19 to last]')"


def choose_unlocked(condition: str) -> str:
    """Return SQL that selects the record `id` if it meets a condition, unless another transaction has its lock."""
    return f"id = (SELECT id FROM sealmq_task WHERE id = %(id)s::uuid AND {condition} FOR UPDATE SKIP LOCKED)"


ADD_ERROR = add_error("%(error)s::jsonb")
_MAY_RUN = choose_unlocked("state IN ('ready', 'dead', 'lost')")
_IS_OWN_RUN = "id = %(id)s::uuid AND state = 'running' AND worker_ids ->> -1 = %(worker)s::text"
_IDENTITY = "(SELECT replace(identity::text, '-', '') FROM sealmq_database)"

_INSERT = """INSERT INTO sealmq_task (id, path, mailbox, state, priority, enqueued_at, run_after, due_at, finished_at,
    changed_at, attempts, worker_ids, errors, wants_retry, inbox_key, queue)
VALUES (%(id)s::uuid, %(path)s, %(mailbox)s, %(state)s, %(priority)s, %(enqueued_at)s, %(run_after)s,
    clock_timestamp() + %(delay)s, CASE WHEN %(is_undone)s THEN now() END, clock_timestamp(), 0, '[]',
    %(error)s::jsonb, false, %(inbox_key)s, %(queue)s)"""

# The commit need not wait for the disk, because a crash that undoes it only forgets an attempt.
_START = f"""UPDATE sealmq_task SET state = 'running', attempts = attempts + 1, wants_retry = false,
    worker_ids = jsonb_path_query_array(worker_ids || to_jsonb(%(worker)s::text), '$[last - 19 to last]'),
    started_at = coalesce(started_at, now()), last_attempted_at = now(), changed_at = now(), due_at = NULL,
    finished_at = NULL
WHERE {_MAY_RUN}
RETURNING attempts, worker_ids::text, errors::text, started_at, now(), set_config('synchronous_commit', 'off', true)"""

_SUCCEED = """UPDATE sealmq_task SET state = 'successful', finished_at = clock_timestamp(), due_at = NULL,
    changed_at = clock_timestamp(), attempts = greatest(attempts, %(attempts)s), return_value = %(value)s,
    wants_retry = false
WHERE id = %(id)s::uuid AND state <> 'successful' AND (state <> 'cancelled' OR %(is_done)s) RETURNING 1"""

# `note_ending` may have added the time limit's error already.
_FAIL = f"""UPDATE sealmq_task SET state = %(state)s::text, attempts = %(attempts)s, changed_at = now(),
    {add_error("CASE WHEN due_at IS NULL OR attempts < %(attempts)s THEN %(error)s::jsonb ELSE '[]' END")},
    due_at = now() + %(delay)s, finished_at = CASE WHEN %(state)s::text = 'dead' THEN now() END
WHERE {_IS_OWN_RUN}"""

_REVIVE_UNDONE = f"""UPDATE sealmq_task SET state = 'ready' WHERE {choose_unlocked("state = 'undone'")}"""

_CANCEL = f"""UPDATE sealmq_task SET state = 'cancelled', {ADD_ERROR}, finished_at = clock_timestamp(),
    changed_at = clock_timestamp(), due_at = NULL, wants_retry = false
WHERE id = %(id)s::uuid AND (state IN ('ready', 'dead', 'lost', 'undone') OR {IS_ABANDONED})
RETURNING {{schema}}.outbox_drop_task(id)"""


@dataclass(frozen=True)
class Attempt:
    """What the record says when an attempt begins."""

    number: int
    worker_ids: list[str]
    errors: list[dict[str, str]]
    first_at: datetime
    began_at: datetime


def choose_delay(db: Any, mailbox: str, wait: float, ttl: timedelta) -> float:
    """Return the delay of a task's next message. The mailbox can have a lower TTL than the backend's option."""
    if wait <= _SHORTEST_HOP:
        return wait
    seen = run_sql(db, "SELECT ttl FROM sealmq_queue WHERE mailbox = %(mailbox)s AND ttl IS NOT NULL", mailbox=mailbox)
    return limit_delay(wait, min([ttl, *(row[0] for row in seen)]))


def add_record(db: Any, call: TaskCall, mailbox: str, delay: float) -> str:
    """Add the record of a new task, and return the database's identity."""
    values = _list_values(call, mailbox) | {"delay": timedelta(seconds=delay)}
    return str(run_sql(db, f"{_INSERT} RETURNING {_IDENTITY}", **values)[0][0] or NO_DATABASE)


def adopt_call(db: Any, call: TaskCall, message: Contents) -> tuple[str, str]:
    """Return the id and the state of a message's record, which this adds if it is missing."""
    is_ours = call.database is not None and call.database == run_sql(db, f"SELECT {_IDENTITY}")[0][0]
    values = _list_values(call, message.mailbox)
    if is_ours:
        values |= {"state": "undone", "is_undone": True, "error": encode_fate(errors.EnqueueUndone)}
    ids = [call.id]
    if call.database is None:  # Its inbox key tells it from other messages with the same id.
        values["inbox_key"] = message.inbox_key
        ids = [*filter(is_identifier, ids), hashlib.sha256(message.inbox_key.encode()).hexdigest()[:32]]
    find = "SELECT state, inbox_key FROM sealmq_task WHERE id = %(id)s::uuid"
    for record_id in ids:
        if not (found := run_sql(db, find, id=record_id)):
            run_sql(db, f"{_INSERT} ON CONFLICT DO NOTHING", **values | {"id": record_id})
            found = run_sql(db, find, id=record_id)
        state, inbox_key = found[0]
        if inbox_key == values["inbox_key"]:
            break
    if state == "undone" and not is_ours:  # The database has got a new identity, as the copy of another must.
        state = "ready"
        run_sql(db, _REVIVE_UNDONE, id=record_id)
    return record_id, state


def _list_values(call: TaskCall, mailbox: str) -> dict[str, object]:
    return {
        "id": call.id,
        "path": make_printable(call.task[:_MAX_NAME_LENGTH]),
        "mailbox": mailbox,
        "queue": call.queue and make_printable(call.queue[:_MAX_NAME_LENGTH]),
        "state": "ready",
        "is_undone": False,
        "priority": min(max(int(call.priority), -100), 100),
        "enqueued_at": limit_time(call.enqueued_at),
        "run_after": call.run_after and limit_time(call.run_after),
        "delay": timedelta(),
        "error": "[]",
        "inbox_key": None,
    }


def encode_fate(kind: type[Exception], stack: str = "", detail: str = "") -> str:
    """Return the value `error` of a statement with ADD_ERROR."""
    return json.dumps([describe_fate(kind, stack, detail)])


def start_attempt(db: Any, record_id: str, worker: str) -> Attempt | None:
    """Return None if the record is missing or locked, or if its state lets no copy run."""
    for number, workers, failures, first_at, began_at, _ in run_sql(db, _START, id=record_id, worker=worker):
        return Attempt(number, json.loads(workers), json.loads(failures), first_at, began_at)
    return None


def has_lost_workers_twice(db: Any, record_id: str) -> bool:
    """Report whether the task's last attempt has lost its worker, and the running one seems to have too."""
    find = f"""SELECT 1 FROM sealmq_task WHERE id = %(id)s::uuid AND state = 'running'
        AND errors -> -1 ->> 'exception_class_path' = %(kind)s
        AND NOT {_HAS_SESSION.format(worker="(sealmq_task.worker_ids ->> -1)")}"""
    kind = describe_fate(errors.WorkerLost)["exception_class_path"]
    return bool(run_sql(db, find, id=record_id, kind=kind))


def note_copy(db: Any, record_id: str) -> None:
    """Keep a finished record for longer, because copies of its message are still under way."""
    run_sql(db, f"UPDATE sealmq_task SET changed_at = now() WHERE {choose_unlocked('true')}", id=record_id)


def note_hop(db: Any, record_id: str, delay: float) -> bool:
    """Report whether the task still waits. The record stays locked until the end of the transaction."""
    hop = f"""UPDATE sealmq_task SET state = 'ready', due_at = now() + %(delay)s, changed_at = now(),
        finished_at = NULL, wants_retry = false WHERE {_MAY_RUN} RETURNING 1"""
    return bool(run_sql(db, hop, id=record_id, delay=timedelta(seconds=delay)))


def note_success(db: Any, record_id: str, attempts: int, value: str | None, *, is_done: bool) -> bool:
    """Report whether this is the first success. Unless the work `is_done` for good, a cancellation prevails."""
    return bool(run_sql(db, _SUCCEED, id=record_id, attempts=attempts, value=value, is_done=is_done))


def note_failure(
    db: Any, record_id: str, worker: str, attempts: int, error: Mapping[str, str] | None, delay: float | None
) -> None:
    """End an attempt that has failed or was postponed. Without a delay, the task is dead."""
    state, failures = "dead" if delay is None else "ready", json.dumps([error] if error else [])
    pause = timedelta(seconds=delay or 0)
    run_sql(db, _FAIL, id=record_id, worker=worker, state=state, attempts=attempts, error=failures, delay=pause)


def note_ending(db: Any, record_id: str, worker: str, stack: str | None) -> None:
    """Note that a running attempt has reached its time limit in this stack, or else is interrupted, and does not count.

    The task stays running, because its thread goes on until the process ends.
    """
    change = "attempts = attempts - 1" if stack is None else ADD_ERROR
    ending = f"""UPDATE sealmq_task SET {change}, due_at = now(), changed_at = now()
        WHERE {choose_unlocked(f"{_IS_OWN_RUN} AND due_at IS NULL")}"""
    run_sql(db, ending, id=record_id, worker=worker, error=encode_fate(errors.TimeLimitExceeded, stack or ""))


def cancel_task(db: Any, record_id: str) -> bool:
    """Cancel a task that is not running and has not ended for good, and delete its rows from the outbox."""
    return bool(run_sql(db, _CANCEL, id=record_id, error=encode_fate(errors.Cancelled)))


def find_state(db: Any, record_id: str) -> str | None:
    rows = run_sql(db, "SELECT state FROM sealmq_task WHERE id = %(id)s::uuid", id=record_id)
    return rows[0][0] if rows else None


def ask_for_retry(db: Any, record_id: str) -> bool:
    """Mark a dead or lost task. A worker does the rest at its next visit, since that takes credentials."""
    retry = """UPDATE sealmq_task SET state = 'ready', wants_retry = true, due_at = clock_timestamp(),
        changed_at = clock_timestamp(), finished_at = NULL
    WHERE id = %(id)s::uuid AND state IN ('dead', 'lost') RETURNING 1"""
    return bool(run_sql(db, retry, id=record_id))


def resend_task(db: Any, record_id: str) -> str | None:
    """Send an unfinished task's row again. Return what outbox_resend_task does, or "finished"."""
    lock = "SELECT FROM sealmq_task WHERE id = %(id)s::uuid AND state IN ('ready', 'running', 'lost') FOR UPDATE"
    rows = run_sql(db, f"SELECT {{schema}}.outbox_resend_task(%(id)s::uuid) FROM ({lock}) AS locked", id=record_id)
    outcome = rows[0][0] if rows else "finished"
    if outcome in ("waiting", "unreadable"):
        revive = """UPDATE sealmq_task SET state = 'ready', due_at = greatest(due_at, now()), changed_at = now(),
            finished_at = NULL, wants_retry = false WHERE id = %(id)s::uuid AND state IN ('ready', 'lost')"""
        run_sql(db, revive, id=record_id)
    return outcome
