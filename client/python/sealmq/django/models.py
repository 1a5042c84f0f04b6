"""The records of tasks, queues and workers. The outbox and the inbox have no models."""

from __future__ import annotations

import uuid
from typing import Any, ClassVar

from django.db import models

from ._settings import read_settings


class _Manager(models.Manager):
    """The records belong beside the outbox, whatever the project's routers say."""

    def get_queryset(self) -> Any:
        return super().get_queryset().using(self._db or read_settings().database)


class TaskRecord(models.Model):
    """What has become of a task. It has no arguments, and no text of an exception. `_records` makes its changes."""

    class State(models.TextChoices):
        READY = "ready"
        RUNNING = "running"
        SUCCESSFUL = "successful"
        CANCELLED = "cancelled"
        DEAD = "dead"
        LOST = "lost"
        UNDONE = "undone"

    id = models.UUIDField(primary_key=True)
    path = models.TextField("task")
    mailbox = models.TextField()
    # It is set only if the backend's queues share one mailbox.
    queue = models.TextField(null=True)
    state = models.CharField(max_length=10, choices=State.choices)
    priority = models.SmallIntegerField()
    enqueued_at = models.DateTimeField()
    run_after = models.DateTimeField(null=True)
    # A worker should get a copy at this time. While a task runs, it is set only once its process is about to end.
    due_at = models.DateTimeField(null=True)
    started_at = models.DateTimeField(null=True)
    last_attempted_at = models.DateTimeField(null=True)
    finished_at = models.DateTimeField(null=True)
    # The arrival of a copy counts as a change, because the pruning goes by this time.
    changed_at = models.DateTimeField()
    attempts = models.IntegerField(default=0)
    # These two lists have only the newest entries.
    worker_ids = models.JSONField(default=list)
    errors = models.JSONField(default=list)
    # It is JSON in a text column, since jsonb refuses some strings.
    return_value = models.TextField(null=True)
    wants_retry = models.BooleanField(default=False)
    # Only the record of a message that names no database has this. The id of such a message need not be unique.
    inbox_key = models.TextField(null=True)

    objects = _Manager()

    class Meta:
        db_table = "sealmq_task"
        verbose_name = "task"
        default_permissions = ("view",)
        permissions = (("retry_taskrecord", "Can retry task"), ("cancel_taskrecord", "Can cancel task"))
        indexes: ClassVar[list[Any]] = [
            models.Index(fields=["changed_at"], name="sealmq_task_by_change"),
            models.Index(
                fields=["state", "mailbox", "due_at"],
                name="sealmq_task_open",
                condition=models.Q(state__in=["ready", "running", "dead", "lost", "undone"]),
            ),
            models.Index(fields=["mailbox"], name="sealmq_task_to_retry", condition=models.Q(wants_retry=True)),
            models.Index(
                fields=["finished_at"], name="sealmq_task_with_value", condition=models.Q(return_value__isnull=False)
            ),
        ]

    def __str__(self) -> str:
        return f"{self.path} {self.id.hex}"


class Queue(models.Model):
    """What the workers have last seen of a mailbox."""

    mailbox = models.CharField(max_length=255, primary_key=True)
    # While a worker that lives has its id here, no other visits the mailbox.
    visitor = models.TextField(null=True)
    visited_at = models.DateTimeField(null=True)
    dead_letters = models.BigIntegerField(default=0)
    # The dead letters are read again at this time, even if their number is the same.
    read_due_at = models.DateTimeField(null=True)
    pruned_at = models.DateTimeField(null=True)
    ttl = models.DurationField(null=True)
    # This is the largest sum of ttl and dead-keep so far, because messages outlast a change of these settings.
    longest_stay = models.DurationField(null=True)

    objects = _Manager()

    class Meta:
        default_permissions = ()


class Worker(models.Model):
    """A process of `sealmq_worker`. `_presence` says when it counts as alive."""

    id = models.CharField(max_length=32, primary_key=True)
    mailboxes = models.JSONField()
    alive_until = models.DateTimeField()

    objects = _Manager()

    class Meta:
        default_permissions = ()


class Database(models.Model):
    """Its only row has the name by which a message says where its record is. A dump and a replica keep that name."""

    id = models.SmallIntegerField(primary_key=True, default=1)
    identity = models.UUIDField(default=uuid.uuid4)

    objects = _Manager()

    class Meta:
        default_permissions = ()
