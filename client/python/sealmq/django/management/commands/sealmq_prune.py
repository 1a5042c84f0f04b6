"""The command that prunes at once what the worker prunes every hour."""

from __future__ import annotations

from argparse import ArgumentParser
from datetime import timedelta
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import connections

from sealmq.django import _pruning
from sealmq.django._settings import map_queues, read_settings

_MAX_DAYS = 36_500


class Command(BaseCommand):
    help = "Deletes the old records and inbox keys of the task queues, as the worker does. Other mailboxes keep theirs."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--days", type=int, help="keep the keys of this many days, and records at least as long")

    def handle(self, *args: Any, **options: Any) -> None:
        if options["days"] is not None and not 1 <= options["days"] <= _MAX_DAYS:
            raise CommandError(f"--days must be 1 to {_MAX_DAYS}")
        asked, queues_by_mailbox = timedelta(days=options["days"] or 0), map_queues()
        if not queues_by_mailbox:
            raise CommandError("TASKS does not name SealMQ's backend, so no keys are those of its queues")
        for queues in queues_by_mailbox.values():
            if asked and asked < queues.ttl:
                raise CommandError(f"--days must exceed the TTL of {queues.ttl}, for which a task's copy can wait")
        db, keys, records = connections[read_settings().database], 0, 0
        for mailbox, queues in queues_by_mailbox.items():
            age = _pruning.find_age(db, mailbox, queues)
            if asked > age:
                self.stderr.write(f"the worker prunes {mailbox} after {age.days} days. Raise the backend's option KEEP")
            keys += _pruning.prune_keys(db, mailbox, asked or age)
            records += _pruning.prune_records(db, mailbox, max(asked, age))
        _pruning.clear_values(db)
        self.stdout.write(f"deleted {keys} keys" + (f" and {records} records" if records else ""))
