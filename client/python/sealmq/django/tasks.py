"""The backend for django.tasks, which needs Django 6.0. A queue is a mailbox, and a task goes through the outbox."""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from django.apps import apps
from django.core import checks
from django.db import connections, transaction
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone

from .._errors import InvalidRequestError
from ..postgres._outbox import run_insert
from . import _records
from ._databases import refuse_other_transaction
from ._results import Result, build_result, find_record
from ._settings import read_queues, read_settings
from ._task_lookup import check_path
from ._task_message import MAX_DEPTH, build_call, encode_call, find_wait, is_identifier, name_database, prepare_row

__all__ = ["Backend", "cancel", "once"]


def cancel(result_id: str) -> bool:
    """Cancel a task by the id of its result, in the current transaction, and delete its rows from the outbox.

    Returns:
        True if the task will not run, also if it was cancelled before. False if it is running or has succeeded.

    Raises:
        TaskResultDoesNotExist: No task has this id.
    """
    db = connections[read_settings().database]
    if not is_identifier(result_id):
        raise TaskResultDoesNotExist(result_id)
    with transaction.mark_for_rollback_on_error(db.alias):
        state = "cancelled" if _records.cancel_task(db, result_id) else _records.find_state(db, result_id)
    if state is None:
        raise TaskResultDoesNotExist(result_id)
    return state == "cancelled"


def once[Function: Callable[..., Any]](function: Function) -> Function:
    """Run a task in the transaction that records its success. Put this below `@task`.

    Its changes to the database, and the tasks that it enqueues, then take effect exactly once.
    """
    if isinstance(function, Task):
        raise TypeError("@once must be below @task")
    function.sealmq_once = True  # type: ignore[attr-defined]  # functools.wraps copies it.
    return function


class Backend(BaseTaskBackend):
    supports_async_task = True
    supports_defer = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        if self.options.get("RECORDS") is False:
            self.supports_get_result = False

    def enqueue(self, task: Task, args: Any, kwargs: Any) -> TaskResult:
        """Add a task to the outbox and the records, in the current transaction. Outside one, it commits at once."""
        self.validate_task(task)
        try:
            check_path(task.module_path)
        except LookupError as error:
            raise InvalidTask(f"No worker would run it, because {error}.") from None
        refuse_other_transaction()
        chosen, queues = read_settings(), read_queues(self.alias)
        db, mailbox = connections[chosen.database], queues.find_mailbox(task.queue_name)
        with _refusing_arguments():
            result = Result(
                task=task,
                id=uuid.uuid4().hex,
                status=TaskResultStatus.READY,
                enqueued_at=timezone.now(),
                started_at=None,
                last_attempted_at=None,
                finished_at=None,
                args=args,
                kwargs=kwargs,
                backend=self.alias,
                errors=[],
                worker_ids=[],
            )
            call = build_call(result, queues.takes_any_name)
            body = encode_call(call)
            prepare_row(call, mailbox, body, 0)
        # Any exception in this block marks the caller's transaction for a rollback, so all checks come before it.
        with transaction.atomic(db.alias, savepoint=False):
            delay = _records.choose_delay(db, mailbox, find_wait(call), queues.ttl)
            if queues.has_records:
                body = name_database(body, _records.add_record(db, call, mailbox, delay))
            run_insert(db, prepare_row(call, mailbox, body, delay))
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        """Return what the task's record says. That has no arguments."""
        queues = read_queues(self.alias)
        if not queues.has_records:
            raise NotImplementedError("This backend has no results, because its option RECORDS is False.")
        return build_result(queues, find_record(queues, result_id))

    def check(self, **kwargs: Any) -> list[Any]:
        if apps.is_installed("sealmq.django"):  # The application checks the rest.
            return []
        return [checks.Error("SealMQ's task backend needs 'sealmq.django' in INSTALLED_APPS", id="sealmq.E005")]


class _NotJSON(InvalidTask, TypeError, ValueError):
    """Django's own backends raise one of the last two for such an argument."""


@contextmanager
def _refusing_arguments() -> Iterator[None]:
    """Raise InvalidTask, without the causes that can hold an argument."""
    try:
        yield
    except InvalidRequestError as error:
        raise InvalidTask(f"The outbox cannot take the task, because {error.detail}.") from None
    except RecursionError:
        raise InvalidTask(f"An argument is nested more than {MAX_DEPTH} levels deep.") from None
    except (TypeError, ValueError) as error:
        raise _NotJSON(f"An argument is not JSON: {error}") from None
