"""Creates the tables of the records."""

import uuid
from typing import Any, ClassVar

from django.db import migrations, models

from sealmq.django._settings import read_settings


class CreateBesideOutbox(migrations.CreateModel):
    """A router that does not know this application must not keep the records from the configured database."""

    def allow_migrate_model(self, connection_alias: str, model: Any) -> bool:
        is_configured = connection_alias == read_settings().database
        return is_configured or bool(super().allow_migrate_model(connection_alias, model))


class Migration(migrations.Migration):
    dependencies: ClassVar[list[Any]] = [("sealmq", "0002_outbox_version_2")]
    operations: ClassVar[list[Any]] = [
        CreateBesideOutbox(
            name="Database",
            fields=[
                ("id", models.SmallIntegerField(default=1, primary_key=True, serialize=False)),
                ("identity", models.UUIDField(default=uuid.uuid4)),
            ],
            options={
                "default_permissions": (),
            },
        ),
        CreateBesideOutbox(
            name="Queue",
            fields=[
                ("mailbox", models.CharField(max_length=255, primary_key=True, serialize=False)),
                ("visitor", models.TextField(null=True)),
                ("visited_at", models.DateTimeField(null=True)),
                ("dead_letters", models.BigIntegerField(default=0)),
                ("read_due_at", models.DateTimeField(null=True)),
                ("pruned_at", models.DateTimeField(null=True)),
                ("ttl", models.DurationField(null=True)),
                ("longest_stay", models.DurationField(null=True)),
            ],
            options={
                "default_permissions": (),
            },
        ),
        CreateBesideOutbox(
            name="Worker",
            fields=[
                ("id", models.CharField(max_length=32, primary_key=True, serialize=False)),
                ("mailboxes", models.JSONField()),
                ("alive_until", models.DateTimeField()),
            ],
            options={
                "default_permissions": (),
            },
        ),
        CreateBesideOutbox(
            name="TaskRecord",
            fields=[
                ("id", models.UUIDField(primary_key=True, serialize=False)),
                ("path", models.TextField(verbose_name="task")),
                ("mailbox", models.TextField()),
                ("queue", models.TextField(null=True)),
                (
                    "state",
                    models.CharField(
                        choices=[
                            ("ready", "Ready"),
                            ("running", "Running"),
                            ("successful", "Successful"),
                            ("cancelled", "Cancelled"),
                            ("dead", "Dead"),
                            ("lost", "Lost"),
                            ("undone", "Undone"),
                        ],
                        max_length=10,
                    ),
                ),
                ("priority", models.SmallIntegerField()),
                ("enqueued_at", models.DateTimeField()),
                ("run_after", models.DateTimeField(null=True)),
                ("due_at", models.DateTimeField(null=True)),
                ("started_at", models.DateTimeField(null=True)),
                ("last_attempted_at", models.DateTimeField(null=True)),
                ("finished_at", models.DateTimeField(null=True)),
                ("changed_at", models.DateTimeField()),
                ("attempts", models.IntegerField(default=0)),
                ("worker_ids", models.JSONField(default=list)),
                ("errors", models.JSONField(default=list)),
                ("return_value", models.TextField(null=True)),
                ("wants_retry", models.BooleanField(default=False)),
                ("inbox_key", models.TextField(null=True)),
            ],
            options={
                "verbose_name": "task",
                "db_table": "sealmq_task",
                "permissions": (("retry_taskrecord", "Can retry task"), ("cancel_taskrecord", "Can cancel task")),
                "default_permissions": ("view",),
                "indexes": [
                    models.Index(fields=["changed_at"], name="sealmq_task_by_change"),
                    models.Index(
                        condition=models.Q(("state__in", ["ready", "running", "dead", "lost", "undone"])),
                        fields=["state", "mailbox", "due_at"],
                        name="sealmq_task_open",
                    ),
                    models.Index(
                        condition=models.Q(("wants_retry", True)), fields=["mailbox"], name="sealmq_task_to_retry"
                    ),
                    models.Index(
                        condition=models.Q(("return_value__isnull", False)),
                        fields=["finished_at"],
                        name="sealmq_task_with_value",
                    ),
                ],
            },
        ),
    ]
