"""A worker's visit to a mailbox. It stores what the status needs, and finds the tasks that are dead or lost."""

from __future__ import annotations

import logging
import time
from collections.abc import Collection
from datetime import datetime, timedelta

from .._client import Client
from .._clock import read_clock
from .._models import Mailbox
from . import _records, errors
from ._dead_letters import list_retries, settle_dead_letters
from ._own_connections import borrow_connection
from ._presence import presence
from ._settings import parse_duration
from ._sql import run_sql

_log = logging.getLogger("sealmq")

_READ_EVERY = timedelta(minutes=10)
_MAX_LOST = 5000
_MAX_BUSY_SHARE = 0.25
"""Many dead letters or waiting tasks must not take more of the time."""

# Of all workers, one visits in about every fourth second.
_CLAIM = f"""INSERT INTO sealmq_queue AS queue (mailbox, visitor, dead_letters) VALUES (%(mailbox)s, %(worker)s, 0)
ON CONFLICT (mailbox) DO UPDATE SET visitor = excluded.visitor
WHERE coalesce(now() - queue.visited_at NOT BETWEEN interval '-1 second' AND interval '4 seconds', true)
    AND (queue.visitor IS NULL OR queue.visitor = excluded.visitor
        OR NOT {_records.IS_WORKER_HEARD.format(worker="queue.visitor")})
RETURNING dead_letters, coalesce(read_due_at <= now(), true), now(), set_config('synchronous_commit', 'off', true)"""

_STORE = """UPDATE sealmq_queue SET visited_at = now(), dead_letters = %(dead)s, ttl = %(ttl)s,
    longest_stay = greatest(longest_stay, %(stay)s),
    read_due_at = CASE WHEN dead_letters = %(dead)s THEN read_due_at END
WHERE mailbox = %(mailbox)s"""

_PLAN_READ = "UPDATE sealmq_queue SET read_due_at = now() + %(pause)s WHERE mailbox = %(mailbox)s"
_RELEASE = "UPDATE sealmq_queue SET visitor = NULL WHERE mailbox = %(mailbox)s AND visitor = %(worker)s"

_HAS_CANCELLED = """SELECT EXISTS (SELECT FROM sealmq_task
WHERE changed_at > %(since)s AND state = 'cancelled' AND mailbox = %(mailbox)s)"""

# A row that waits has the time infinity. The sender of a task without a row has sent it before it was due.
_LIST_SUSPECTS = f"""SELECT id::text, changed_at::text FROM sealmq_task
WHERE state = 'ready' AND mailbox = %(mailbox)s AND NOT wants_retry
    AND (due_at < now() - %(age)s OR %(is_empty)s) AND changed_at < now() - interval '5 seconds'
    AND coalesce({{schema}}.outbox_find_task(id), changed_at) < now() - %(age)s LIMIT {_MAX_LOST}"""

_MARK_LOST = f"""UPDATE sealmq_task SET state = 'lost', {_records.ADD_ERROR}, finished_at = now(), changed_at = now()
WHERE id = ANY (ARRAY (
    SELECT id FROM sealmq_task
    JOIN unnest(%(ids)s::text[]::uuid[], %(times)s::text[]::timestamptz[]) AS suspect (id, changed_at)
        USING (id, changed_at)
    WHERE state = 'ready' AND coalesce({{schema}}.outbox_find_task(id), '-infinity') < now() - %(age)s
    FOR UPDATE OF sealmq_task SKIP LOCKED
)) RETURNING replace(id::text, '-', ''), path"""

_EMPTY_AGE = timedelta(seconds=5)
"""A message that was sent so long ago is in the counts of its mailbox."""


class Visitor:
    def __init__(self, mq: Client, mailbox: str, senders: Collection[str] | None) -> None:
        """Without `senders`, the mailbox is not a queue, and has no records."""
        self._mq = mq
        self._mailbox = mailbox
        self._senders = senders
        self._listed_at: datetime | None = None
        self._rests_until = 0.0

    def visit_if_due(self) -> None:
        names = {"mailbox": self._mailbox, "worker": presence.id}
        with borrow_connection() as db:
            claimed = run_sql(db, _CLAIM, **names)
        for known_dead, is_read_due, now, _ in claimed:
            try:
                shown = self._store_mailbox()
                if shown.dead > known_dead:
                    _log.error("the number of dead letters in %s has risen to %d", self._mailbox, shown.dead)
                if self._senders is not None and (began := read_clock()) >= self._rests_until:
                    is_read_due = is_read_due or shown.dead != known_dead or self._has_wishes(shown)
                    if not is_read_due or self._read_dead_letters(self._senders, now):
                        self._mark_lost_tasks(shown)
                    self._rests_until = began + (read_clock() - began) / _MAX_BUSY_SHARE
            finally:
                with borrow_connection() as db:
                    run_sql(db, _RELEASE, **names)

    def _store_mailbox(self) -> Mailbox:
        shown = self._mq.show_mailbox(self._mailbox)
        ttl, dead_keep = (parse_duration(shown.settings[name]) for name in ("ttl", "dead_keep"))
        with borrow_connection() as db:
            run_sql(db, _STORE, mailbox=self._mailbox, dead=shown.dead, ttl=ttl or None, stay=ttl + dead_keep)
        return shown

    def _has_wishes(self, shown: Mailbox) -> bool:
        """Report whether a person has asked for a retry, or may have cancelled a dead task."""
        if list_retries(self._mailbox):
            return True
        if not shown.dead or self._listed_at is None:
            return bool(shown.dead)
        with borrow_connection() as db:
            since = self._listed_at - timedelta(seconds=10)  # A cancellation commits after its time.
            return bool(run_sql(db, _HAS_CANCELLED, mailbox=self._mailbox, since=since)[0][0])

    def _read_dead_letters(self, senders: Collection[str], now: datetime) -> bool:
        """Report whether each has its record."""
        are_settled = settle_dead_letters(self._mq, self._mailbox, senders, now)
        self._listed_at = now
        with borrow_connection() as db:
            run_sql(db, _PLAN_READ, mailbox=self._mailbox, pause=_READ_EVERY if are_settled else timedelta())
        return are_settled

    def _mark_lost_tasks(self, shown: Mailbox) -> None:
        """Mark the waiting tasks that were sent to a mailbox which is empty, or whose TTL has passed since."""
        is_empty = _is_empty(shown)
        age = _EMPTY_AGE if is_empty else parse_duration(shown.settings["ttl"]) + _READ_EVERY
        with borrow_connection() as db:
            suspects = run_sql(db, _LIST_SUSPECTS, mailbox=self._mailbox, age=age, is_empty=is_empty)
        if not suspects:
            return
        if is_empty:  # A worker changes the record before it settles the message, so this look must follow the list.
            time.sleep(1)
            later = self._mq.show_mailbox(self._mailbox)
            if not _is_empty(later) or later.dead != shown.dead:
                return
        ids, times = map(list, zip(*suspects, strict=True))
        with borrow_connection() as db:
            lost = run_sql(
                db, _MARK_LOST, ids=ids, times=times, age=age, error=_records.encode_fate(errors.MessageLost)
            )
        for record_id, path in lost:
            _log.error("the task %s (%s) is lost. To send it again, run: manage.py sealmq_resend", record_id, path)


def _is_empty(shown: Mailbox) -> bool:
    return not (shown.ready or shown.leased or shown.delayed)
