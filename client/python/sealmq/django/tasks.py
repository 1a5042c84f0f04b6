"""The backend for django.tasks, which needs Django 6.0. A queue is a mailbox, and a task goes through the outbox."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from django.apps import apps
from django.core import checks
from django.db import connections, transaction
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTask
from django.tasks.signals import task_enqueued
from django.utils import timezone

from .._errors import InvalidRequestError
from ..postgres._outbox import OutboxOptions, prepare_insert, run_insert
from ._databases import refuse_other_transaction
from ._settings import Queues, read_queues, read_settings
from ._task_lookup import check_path
from ._task_message import MAX_DEPTH, choose_priority, encode_call

__all__ = ["Backend", "once"]


_MAX_DELAY_SHARE = 0.75
"""The TTL counts from the send, so the rest of it is the time in which the task can run."""


def once[Function: Callable[..., Any]](function: Function) -> Function:
    """Run a task in the transaction that records it in the inbox. Put this below `@task`.

    Its changes to the database, and the tasks that it enqueues, then take effect exactly once.
    """
    if isinstance(function, Task):
        raise TypeError("@once must be below @task")
    function.sealmq_once = True  # type: ignore[attr-defined]  # functools.wraps copies it.
    return function


class Backend(BaseTaskBackend):
    supports_async_task = True
    supports_defer = True
    supports_get_result = False
    supports_priority = True

    def enqueue(self, task: Task, args: Any, kwargs: Any) -> TaskResult:
        """Add a task to the outbox, in the current transaction. Outside one, it commits at once."""
        self.validate_task(task)
        try:
            check_path(task.module_path)
        except LookupError as error:
            raise InvalidTask(f"No worker would run it, because {error}.") from None
        refuse_other_transaction()
        chosen, queues = read_settings(), read_queues(self.alias)
        delay = _find_delay(task, queues)
        with _refusing_arguments():
            result = TaskResult(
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
            options = OutboxOptions(content_type="application/json", delay=delay, priority=choose_priority(task))
            insert = prepare_insert(queues.mailbox_by_name[task.queue_name], encode_call(result), options)
        # Any exception in this block marks the caller's transaction for a rollback, so all checks come before it.
        with transaction.atomic(chosen.database, savepoint=False):
            run_insert(connections[chosen.database], insert)
        task_enqueued.send(type(self), task_result=result)
        return result

    def check(self, **kwargs: Any) -> list[Any]:
        if apps.is_installed("sealmq.django"):  # The application checks the rest.
            return []
        return [checks.Error("SealMQ's task backend needs 'sealmq.django' in INSTALLED_APPS", id="sealmq.E005")]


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
        raise InvalidTask(f"An argument is not JSON: {error}") from None


def _find_delay(task: Task, queues: Queues) -> float | None:
    seconds: float = task.run_after.timestamp() - time.time() if task.run_after else 0
    if seconds > queues.ttl.total_seconds() * _MAX_DELAY_SHARE:
        raise InvalidTask(
            f"run_after is more than {queues.ttl * _MAX_DELAY_SHARE} ahead, which is three quarters of the mailbox's "
            "TTL. Raise both the mailbox's ttl and the backend's option TTL."
        )
    return seconds if seconds > 0 else None
