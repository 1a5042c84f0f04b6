"""Runs the tasks of one queue."""

from __future__ import annotations

import uuid
from dataclasses import replace
from traceback import format_exception
from typing import Any

from django.db import Error, connections
from django.tasks import TaskContext, TaskResult, TaskResultStatus
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask
from django.tasks.signals import task_finished, task_started
from django.utils import timezone

from .. import postgres
from .._errors import ConfigError, NeverAgain, NotNow
from .._forks import ForkExit
from .._message import Message
from ..postgres._inbox import postpone_message, refuse_unrun_work
from ..postgres._statements import find_state
from . import _inbox
from ._settings import Queues, read_settings
from ._task_lookup import find_task
from ._task_message import decode_call
from ._transactions import refusing_open_transactions
from .tasks import Backend


class TaskRunner:
    def __init__(self, queues: Queues, name: str, service: str) -> None:
        self._backend = queues.backend
        self._name = name
        self._senders = queues.senders | {service}
        self._worker_id = uuid.uuid4().hex

    def handle_message(self, message: Message) -> None:
        if message.sender not in self._senders:
            raise NeverAgain(f"{message.sender} is not among the backend's SENDERS")
        run = _Run(self._prepare_result(message))
        try:
            _run_unless_recorded(run, message)
        except BaseException as error:
            if run.has_started:
                run.report_end(error)
            elif isinstance(error, Error | ConfigError):  # The call is not the task's, so even a wrong one waits.
                raise postpone_message(_explain_inbox(error)) from error
            raise
        if run.has_started:  # Otherwise it was a duplicate.
            run.report_end(None)

    def _prepare_result(self, message: Message) -> TaskResult:
        call = decode_call(message)
        task = find_task(call.task)
        changes = {"backend": self._backend, "queue_name": self._name}
        try:
            task = replace(task, **changes, priority=call.priority, run_after=call.run_after)
        except InvalidTask as error:
            raise NeverAgain(str(error)) from None
        now = timezone.now()
        return TaskResult(
            task=task,
            id=call.id,
            status=TaskResultStatus.RUNNING,
            enqueued_at=call.enqueued_at,
            started_at=now,
            last_attempted_at=now,
            finished_at=None,
            args=call.args,
            kwargs=call.kwargs,
            backend=self._backend,
            errors=[],
            worker_ids=[""] * (message.attempt - 1) + [self._worker_id],  # Django counts these as the attempts.
        )


def _run_unless_recorded(run: _Run, message: Message) -> None:
    if getattr(run.result.task.func, "sealmq_once", False):
        with refusing_open_transactions():
            postgres.handle_once(connections[read_settings().database], message, lambda _: run.call_task())
    elif not _inbox.is_recorded(message):
        with refusing_open_transactions():
            run.call_task()
        _inbox.record_message(message)


def _explain_inbox(error: BaseException) -> str:
    if isinstance(error, ConfigError) and error.__cause__:
        error = error.__cause__
    return "it has no inbox. Run manage.py migrate" if find_state(error) in ("42P01", "3F000") else str(error)


class _Run:
    """One attempt, with Django's signals. An error of their receivers is logged, and does not repeat the task."""

    def __init__(self, result: TaskResult) -> None:
        self.result = result
        self.has_started = False

    def call_task(self) -> None:
        result, task = self.result, self.result.task
        self.has_started = True
        task_started.send_robust(Backend, task_result=result)
        context = [TaskContext(task_result=result)] if task.takes_context else []
        try:
            with ForkExit():
                returned = task.call(*context, *result.args, **result.kwargs)
        except SystemExit as error:  # As in Django's own backend, it fails the task. A command may have raised it.
            raise RuntimeError(f"the task has called sys.exit({error.code!r})") from error
        refuse_unrun_work(returned)
        self._set_fields(_return_value=returned)

    def report_end(self, error: BaseException | None) -> None:
        if error is None:
            self._set_fields(status=TaskResultStatus.SUCCESSFUL, finished_at=timezone.now())
        elif isinstance(error, NotNow):
            self._set_fields(status=TaskResultStatus.READY)
        else:
            path = f"{type(error).__module__}.{type(error).__qualname__}"
            self.result.errors.append(TaskError(exception_class_path=path, traceback="".join(format_exception(error))))
            self._set_fields(status=TaskResultStatus.FAILED, finished_at=timezone.now())
        task_finished.send_robust(Backend, task_result=self.result)

    def _set_fields(self, **fields: Any) -> None:
        for name, value in fields.items():
            object.__setattr__(self.result, name, value)  # Django's own backends change the frozen result so.
