"""Tells the other workers that this one lives, so that they start no copy of a task that it runs.

A worker lives while PostgreSQL has its named session, which outlasts a freeze and a task that holds the GIL. It also
lives for some seconds after each heartbeat, which outlast a lost connection. Behind a pooler, it has only heartbeats.
"""

from __future__ import annotations

import json
import logging
import threading
import uuid
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from django.db import Error

from .._clock import read_clock
from .._models import Delivery
from .._stacks import format_job
from . import _records, errors
from ._own_connections import OwnConnection
from ._sql import run_sql

_log = logging.getLogger("sealmq")

_BEAT_EVERY = 2.0
_DEADLINE_MARGIN = 0.01
"""The process's owner starts its clock just before the message does."""
_PATIENCE, _POOLED_PATIENCE = timedelta(seconds=10), timedelta(seconds=60)

# The keepalives end the session within a minute after its machine has vanished.
_NAME_SESSION = """SELECT set_config('application_name', 'sealmq_worker ' || %(worker)s::text, false),
    set_config('tcp_keepalives_idle', '30', false), set_config('tcp_keepalives_interval', '10', false),
    set_config('tcp_keepalives_count', '3', false)"""

_BEAT = """INSERT INTO sealmq_worker (id, mailboxes, alive_until)
VALUES (%(worker)s, %(mailboxes)s::jsonb, now() + %(patience)s)
ON CONFLICT (id) DO UPDATE SET alive_until = excluded.alive_until
RETURNING now(), set_config('synchronous_commit', 'off', true)"""

_IS_FORGOTTEN = """(worker_ids ->> -1 = %(worker)s::text AND last_attempted_at < %(listed_at)s
    AND id <> ALL (%(running)s::text[]::uuid[]))"""
"""The record names this worker, which is not running the task, as after a restore of the database."""

_RELEASE = f"""WITH released AS (
    SELECT id AS key, due_at IS NULL AS is_sudden FROM sealmq_task
    WHERE state = 'running' AND ({_IS_FORGOTTEN} OR %(may_judge)s AND {_records.IS_ABANDONED}) FOR UPDATE SKIP LOCKED
)
UPDATE sealmq_task SET state = 'ready', due_at = now(), changed_at = now(),
    {_records.add_error("CASE WHEN is_sudden THEN %(error)s::jsonb ELSE '[]' END")}
FROM released WHERE id = key RETURNING replace(id::text, '-', ''), path, is_sudden"""


@dataclass
class Claim:
    """A task that this worker runs, or is about to."""

    message: Delivery
    deadline: float
    thread: int = field(default_factory=threading.get_ident)
    is_ending: bool = False
    late_write: Callable[[Any], object] | None = None
    """Records the end of the attempt, if the database was down at that time. The claim lasts until that succeeds."""

    def is_overdue(self) -> bool:
        return self.message._is_overdue or read_clock() >= self.deadline


class Presence:
    def __init__(self) -> None:
        self.id = uuid.uuid4().hex
        self.grace = 0.0
        """The worker's grace period in seconds. A message knows only when that ends after its time limit."""
        self._claims: dict[str, Claim] = {}
        self._own: OwnConnection | None = None
        self._patience = _PATIENCE
        self._connected_at = self._beaten_at = 0.0

    @contextmanager
    def claiming(self, record_id: str, message: Delivery) -> Iterator[Claim | None]:
        """Surround an attempt and its statements. This yields None if another thread has the task."""
        claim = Claim(message, message._grace_ends - self.grace - _DEADLINE_MARGIN)
        if self._claims.setdefault(record_id, claim) is not claim:
            yield None
            return
        try:
            yield claim
        finally:
            if claim.late_write is None:
                del self._claims[record_id]

    def keep_up(self, mailboxes: Sequence[str]) -> None:
        """Call this several times a second, in one thread, because a process ends a second after it cancels a job."""
        try:
            self._record_endings()
            if read_clock() >= self._beaten_at + _BEAT_EVERY:
                self._send_heartbeat(mailboxes)
        except Error:
            self._close_session()
            raise

    def leave(self) -> None:
        """Say that this worker has ended. If a task is still running, only the end of the process may say that."""
        with suppress(Error):
            self._record_endings()
            if self._claims:
                return
            run_sql(self._connect(), "DELETE FROM sealmq_worker WHERE id = %(worker)s", worker=self.id)
        self._close_session()

    def _connect(self) -> Any:
        if self._own and not self._own.is_ready():
            self._close_session()
        if self._own is None:
            self._own = OwnConnection()
            self._connected_at, self._beaten_at = read_clock(), 0.0
            db = self._own.db
            # A pooler invents the number, and its session would outlive this worker.
            is_direct = run_sql(db, "SELECT pg_backend_pid()")[0][0] == db.connection.info.backend_pid
            self._patience = _PATIENCE if is_direct else _POOLED_PATIENCE
            if is_direct:
                run_sql(db, _NAME_SESSION, worker=self.id)
        return self._own.db

    def _close_session(self) -> None:
        if self._own:
            self._own.close()
        self._own = None

    def _record_endings(self) -> None:
        for record_id, claim in list(self._claims.items()):
            if claim.late_write:
                claim.late_write(self._connect())
                del self._claims[record_id]
            elif claim.message.cancelled and not claim.is_ending:
                stack = format_job(claim.thread) if claim.is_overdue() else None
                claim.is_ending = True
                if stack is not None:
                    _log.error("the task %s has reached its time limit", record_id)
                _records.note_ending(self._connect(), record_id, self.id, stack)

    def _send_heartbeat(self, mailboxes: Sequence[str]) -> None:
        db = self._connect()
        now = run_sql(db, _BEAT, worker=self.id, mailboxes=json.dumps(list(mailboxes)), patience=self._patience)[0][0]
        self._beaten_at = read_clock()
        # After an outage of the database, the others need their time to come back too.
        may_judge = read_clock() >= self._connected_at + _PATIENCE.total_seconds()
        values = {"listed_at": now, "running": list(self._claims), "error": _records.encode_fate(errors.WorkerLost)}
        for record_id, path, is_sudden in run_sql(db, _RELEASE, worker=self.id, may_judge=may_judge, **values):
            if is_sudden:
                _log.error("the task %s (%s) has lost its worker", record_id, path)


presence = Presence()
"""A process has one worker."""
