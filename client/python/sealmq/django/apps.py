"""Connects the application to Django's checks and migrations."""

from __future__ import annotations

from typing import Any

from django.apps import AppConfig
from django.core import checks
from django.db import connections
from django.db.models.signals import post_migrate

from ._checks import check_settings
from ._tables import ensure_identity, ensure_tables


class SealMQConfig(AppConfig):
    name = "sealmq.django"
    label = "sealmq"
    verbose_name = "SealMQ"

    def ready(self) -> None:
        checks.register(check_settings)
        post_migrate.connect(_complete_migration, sender=self)


def _complete_migration(using: str, **_: Any) -> None:
    """Tests can run without migrations, and the relay can get its role long after them."""
    ensure_tables(connections[using])
    ensure_identity(connections[using])
