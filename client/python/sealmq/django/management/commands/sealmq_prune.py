"""The command that deletes the old inbox keys of tasks."""

from __future__ import annotations

from argparse import ArgumentParser
from datetime import timedelta
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from sealmq.django._inbox import prune_keys
from sealmq.django._settings import list_backends, read_queues


class Command(BaseCommand):
    help = "Deletes the old inbox keys of the task queues. Other mailboxes keep theirs."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--days", type=int, default=63, help="keep the keys of this many days (default 63)")

    def handle(self, *args: Any, **options: Any) -> None:
        if options["days"] < 1:
            raise CommandError("--days must be at least 1")
        age, backends = timedelta(days=options["days"]), [read_queues(alias) for alias in list_backends()]
        if not backends:
            raise CommandError("TASKS does not name SealMQ's backend, so no keys are those of its queues")
        for queues in backends:
            if age < queues.ttl:
                raise CommandError(f"--days must exceed the TTL of {queues.ttl}, for which a task's copy can wait")
        deleted = prune_keys((mailbox for queues in backends for mailbox in queues.mailbox_by_name.values()), age)
        self.stdout.write(f"deleted {deleted} keys")
