"""The inbox of tasks that run in autocommit mode, and the deletion of its old keys."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from datetime import timedelta
from typing import Any

from django.db import Error, connections

from ..postgres._statements import Statement, quote_schema
from ._settings import read_settings

_log = logging.getLogger("sealmq")

_PRUNE_BATCH = 10_000
_PRUNE = """DELETE FROM {schema}.inbox WHERE key IN (
    SELECT key FROM {schema}.inbox WHERE handled_at < now() - ? AND split_part(key, ' ', 1) = ANY(?) LIMIT ?
)"""


def is_recorded(key: str) -> bool:
    return _count_rows("SELECT 1 FROM {schema}.inbox WHERE key = ?", key) > 0


def record_key(key: str) -> None:
    """Record a task that has succeeded. An error must not fail it, because that would repeat it for certain."""
    for is_last in (False, True):
        try:
            _count_rows("INSERT INTO {schema}.inbox (key) VALUES (?) ON CONFLICT DO NOTHING", key)
            return
        except Error as error:
            _get_connection().close()  # The server may have dropped it while the task ran.
            if is_last:
                _log.warning("a task has succeeded, but is not in the inbox, so a restore can repeat it: %s", error)


def prune_keys(mailboxes: Iterable[str], age: timedelta) -> int:
    """Delete the old keys of these mailboxes in short transactions. A key begins with its mailbox and a space."""
    total, names = 0, list(mailboxes)
    while deleted := _count_rows(_PRUNE, age, names, _PRUNE_BATCH):
        total += deleted
    return total


def _get_connection() -> Any:
    return connections[read_settings().database]


def _count_rows(template: str, *values: object) -> int:
    statement = Statement(template, quote_schema(read_settings().schema), values)
    with _get_connection().cursor() as cursor:
        cursor.execute(statement.format_with_percents(), values)
        return int(cursor.rowcount)
