"""Keeps a transaction that a job has left open from passing for a success, and from swallowing later jobs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from django.db import Error, connections

_OPEN_STATES = (2, 3)
"""These are libpq's PQTRANS_INTRANS and PQTRANS_INERROR."""


@contextmanager
def refusing_open_transactions() -> Iterator[None]:
    """Roll back what the block leaves open, and raise an error for that unless the block has raised its own."""
    try:
        yield
    finally:
        aliases = _restore_autocommit()
    if aliases:
        raise RuntimeError(f"the job has left a transaction of the database {aliases[0]!r} open, so it was rolled back")


def _restore_autocommit() -> list[str]:
    """Replace this thread's connections that have left autocommit mode, and return the aliases with a transaction."""
    aliases = []
    for db in connections.all(initialized_only=True):
        if not db.settings_dict["AUTOCOMMIT"]:
            continue
        if is_open := _has_transaction(db):
            aliases.append(db.alias)
        if is_open or (db.connection is not None and not db.autocommit):
            with suppress(Error):
                db.close()
            del connections[db.alias]  # Inside an atomic block, it would never connect again.
    return aliases


def _has_transaction(db: Any) -> bool:
    if db.in_atomic_block:
        return True
    if db.vendor != "postgresql" or db.connection is None or db.connection.closed:
        return False
    return db.connection.info.transaction_status in _OPEN_STATES
