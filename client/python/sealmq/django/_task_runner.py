"""Runs the tasks of one backend."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from traceback import format_exception, format_tb
from typing import Any

from django.db import Error, connections
from django.tasks import TaskContext, TaskResultStatus
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask
from django.tasks.signals import task_finished, task_started
from django.utils import timezone

from .. import postgres
from .._calls import clamp_delay
from .._errors import ConfigError, NeverAgain, NotNow, unwrap_verdict
from .._forks import ForkExit
from .._message import Message
from ..postgres._django import Transaction
from ..postgres._inbox import postpone_message, refuse_unrun_work
from . import _inbox, _records
from ._frames import describe_error, describe_fate, make_printable
from ._own_connections import borrow_connection
from ._presence import Claim, presence
from ._results import Result, encode_value, list_errors, list_workers, set_fields
from ._settings import Queues, read_settings
from ._sql import explain_failure, own_transaction
from ._task_lookup import find_task
from ._task_message import TaskCall, decode_call, find_wait, prepare_row
from ._transactions import refusing_open_transactions
from .errors import TimeLimitExceeded
from .tasks import Backend

_log = logging.getLogger("sealmq")

_BUSY_SECONDS = 3
_SUSPECT_SECONDS = 0.5
_LONGEST_POSTPONEMENT = 20
"""A task that is early by at most so many seconds waits in its mailbox. That is less than the shortest hop."""


class TaskRunner:
    def __init__(self, queues: Queues, service: str) -> None:
        self._queues = queues
        self.senders = queues.senders | {service}

    def handle_message(self, message: Message) -> None:
        if message.sender not in self.senders:
            raise NeverAgain(f"{message.sender} is not among the backend's SENDERS")
        call = decode_call(message)
        if call.database is None:
            with _borrowing_or_postponing() as db:
                record_id, is_recorded = _inbox.adopt_plain_call(db, call, message)
            if not is_recorded:
                self._run_task(call, message, record_id)
        elif wait := find_wait(call):
            self._hop_on(call, message, wait)
        else:
            self._run_task(call, message, call.id)

    def _hop_on(self, call: TaskCall, message: Message, wait: float) -> None:
        """Send an early task through the outbox again. A second copy hops too, and the record skips it in the end."""
        with _borrowing_or_postponing() as db:
            if not _is_unfinished(db, call, message):
                return
            if wait <= _LONGEST_POSTPONEMENT:
                raise NotNow(wait)
            delay = _records.choose_delay(db, message.mailbox, wait, self._queues.ttl)
            with own_transaction(db):
                if not _records.note_hop(db, call.id, delay):
                    raise NotNow(_BUSY_SECONDS)
                Transaction(db).insert_row(prepare_row(call, message.mailbox, message.body, delay))

    def _run_task(self, call: TaskCall, message: Message, record_id: str) -> None:
        with presence.claiming(record_id, message) as claim:
            if claim is None:
                raise NotNow(_BUSY_SECONDS)
            with _borrowing_or_postponing() as db:
                attempt = _records.start_attempt(db, record_id, presence.id)
                if attempt is None and not _is_unfinished(db, call, message):
                    return
                attempt = attempt or _records.start_attempt(db, record_id, presence.id)
                is_suspect = attempt is None and _records.has_lost_workers_twice(db, record_id)
            if attempt:
                _Run(self._queues, call, claim, record_id, attempt).perform(message)
            elif is_suspect:  # A postponement would tell the cluster that a poison message has done no harm.
                time.sleep(_SUSPECT_SECONDS)
                message.nack(release=True)
            else:  # Another worker runs it, or an open transaction is cancelling it.
                raise NotNow(_BUSY_SECONDS)


@contextmanager
def _borrowing_or_postponing() -> Iterator[Any]:
    """Lend a connection. Its statements are not the task's, so even a wrong one counts no failure."""
    try:
        with borrow_connection() as db:
            yield db
    except Error as error:
        raise postpone_message(explain_failure(error)) from None


def _is_unfinished(db: Any, call: TaskCall, message: Message) -> bool:
    """Report whether the task has yet to run. A task of another database gets its record here."""
    record_id, state = _records.adopt_call(db, call, message)
    if state == "undone":
        raise NeverAgain(f"the enqueue of the task {record_id} was undone: its database has no record of it")
    if state in ("successful", "cancelled"):
        _records.note_copy(db, record_id)
        return False
    return True


class _Superseded(Exception):
    """Rolls back a task with @once that was finished or cancelled while its worker counted as dead."""


class _Run:
    """One attempt, with Django's signals. An error of their receivers is logged, and does not repeat the task."""

    def __init__(self, queues: Queues, call: TaskCall, claim: Claim, record_id: str, attempt: _records.Attempt) -> None:
        self._queues = queues
        self._call = call
        self._claim = claim
        self._record_id = record_id
        self._attempt = attempt
        self._result: Any = None
        self._value: str | None = None
        self._has_begun = self._is_recorded = False
        self._replaced: BaseException | None = None
        """The task's own exception, if another has to stand for it in the worker."""

    def perform(self, message: Message) -> None:
        try:
            self._result = self._prepare_result(message.mailbox)
            with refusing_open_transactions():
                task_started.send_robust(Backend, task_result=self._result)
                if getattr(self._result.task.func, "sealmq_once", False):
                    self._call_once(message)
                else:
                    self._call_task()
        except _Superseded:
            return
        except BaseException as error:
            self._end_with_error(message, error)
            raise
        if not self._is_recorded:
            self._write_end(lambda db: self._record_success(db, message))
        set_fields(self._result, status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
        task_finished.send_robust(Backend, task_result=self._result)

    def _prepare_result(self, mailbox: str) -> Result:
        call, attempt, backend = self._call, self._attempt, self._queues.backend
        task, name = find_task(call.task), self._queues.find_name(mailbox, call.queue)
        try:
            task = replace(task, backend=backend, queue_name=name, priority=call.priority, run_after=call.run_after)
        except InvalidTask as error:
            raise NeverAgain(str(error)) from None
        return Result(
            task=task,
            id=call.id,
            status=TaskResultStatus.RUNNING,
            enqueued_at=call.enqueued_at,
            started_at=attempt.first_at,
            last_attempted_at=attempt.began_at,
            finished_at=None,
            args=call.args,
            kwargs=call.kwargs,
            backend=backend,
            errors=list_errors(attempt.errors),
            worker_ids=list_workers(attempt.worker_ids, attempt.number),
        )

    def _call_once(self, message: Message) -> None:
        def call_and_record(db: Any) -> None:
            self._call_task()
            if _can_commit(db):  # Otherwise handle_once names the cause.
                if not _records.note_success(db, self._record_id, self._attempt.number, self._value, is_done=False):
                    raise _Superseded
                self._is_recorded = True

        try:
            postgres.handle_once(connections[read_settings().database], message, call_and_record)
        except (Error, ConfigError) as error:
            if self._has_begun:
                raise
            raise postpone_message(explain_failure(error.__cause__ or error)) from None

    def _call_task(self) -> None:
        result, task = self._result, self._result.task
        context = [TaskContext(task_result=result)] if task.takes_context else []
        self._has_begun = True
        try:
            with ForkExit():
                returned = task.call(*context, *result.args, **result.kwargs)
        except SystemExit as error:  # As in Django's own backend, it fails the task. A command may have raised it.
            self._replaced = error
            raise RuntimeError(f"the task has called sys.exit({error.code!r})") from error
        refuse_unrun_work(returned)
        if self._queues.has_return_values:
            try:
                self._value = encode_value(returned)
            except (RecursionError, TypeError, ValueError) as error:  # A retry would only repeat the task's effects.
                self._replaced = error
                raise NeverAgain(f"the task's return value cannot be stored: {error}") from error
        set_fields(result, _return_value=returned)

    def _record_success(self, db: Any, message: Message) -> None:
        _records.note_success(db, self._record_id, self._attempt.number, self._value, is_done=True)
        if self._call.database is None:  # A worker of 0.7.0 may get a copy.
            _inbox.record_message(db, message)

    def _end_with_error(self, message: Message, error: BaseException) -> None:
        verdict, attempts, shown = unwrap_verdict(error), self._attempt.number, self._replaced or error
        fields, delay = None, None if isinstance(verdict, NeverAgain) or message.last_try else message._backoff
        if self._claim.is_overdue():  # The error is only the limit's effect, such as a cancelled statement.
            fields = describe_fate(TimeLimitExceeded, "".join(format_tb(error.__traceback__)))
            delay = message._backoff  # The process's owner gives the verdict, and a visit finds a dead letter.
        elif isinstance(verdict, NotNow):
            attempts, delay = attempts - (not self._has_begun), clamp_delay(verdict.seconds)
        elif isinstance(verdict, KeyboardInterrupt) or (message.cancelled and not isinstance(verdict, NeverAgain)):
            attempts, delay = attempts - 1, 0
        else:
            fields = describe_error(shown)
        if fields:
            path, kind = make_printable(self._call.task[:200]), fields["exception_class_path"]
            _log.warning("attempt %d of the task %s (%s) has failed with %s", attempts, self._record_id, path, kind)
        self._write_end(lambda db: _records.note_failure(db, self._record_id, presence.id, attempts, fields, delay))
        if self._result is None:
            return
        if fields is None:
            set_fields(self._result, status=TaskResultStatus.READY)
        else:  # The receivers are in the process that has the arguments, so they get the text too.
            self._result.errors.append(TaskError(**fields | {"traceback": "".join(format_exception(shown))}))
            set_fields(self._result, status=TaskResultStatus.FAILED, finished_at=timezone.now())
        task_finished.send_robust(Backend, task_result=self._result)

    def _write_end(self, write: Callable[[Any], object]) -> None:
        """An error must not fail a task that has succeeded, because that would repeat it for certain."""
        try:
            with borrow_connection() as db:
                write(db)
        except Error as error:
            self._claim.late_write = write
            _log.warning("the end of the task %s will be recorded later: %s", self._record_id, explain_failure(error))


def _can_commit(db: Any) -> bool:
    in_transaction = 2  # This is libpq's PQTRANS_INTRANS.
    return bool(db.connection and not db.needs_rollback and db.connection.info.transaction_status == in_transaction)
