"""Extends the command with which a TransactionTestCase empties its database, since that knows only models' tables."""

from __future__ import annotations

from typing import Any

from django.core.management.commands import flush
from django.db import connections
from django.test.utils import _TestState

from sealmq.django._tables import empty_tables


class Command(flush.Command):
    def handle(self, **options: Any) -> None:
        super().handle(**options)
        # Outside tests, the outbox may hold unsent messages, and other services may share the inbox.
        if hasattr(_TestState, "saved_data") and not options["interactive"]:
            empty_tables(connections[options["database"]])
