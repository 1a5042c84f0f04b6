"""The inbox of tasks that run in autocommit mode, and the deletion of its old keys."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from datetime import timedelta
from typing import Any

from django.db import Error, connections

from .._models import Contents
from ..postgres._inbox import OTHER_TAGS, name_tag_row, refuse_other_body
from ..postgres._statements import Statement, quote_schema
from ._settings import read_settings

_log = logging.getLogger("sealmq")

_RECORD = """WITH added AS (INSERT INTO {schema}.inbox (key) VALUES (?) ON CONFLICT DO NOTHING RETURNING 1)
INSERT INTO {schema}.inbox (key) SELECT key FROM added, nullif(?::text, '') AS key WHERE key IS NOT NULL
ON CONFLICT DO NOTHING"""
_PRUNE_BATCH = 10_000
_PRUNE = """DELETE FROM {schema}.inbox WHERE key IN (
    SELECT key FROM {schema}.inbox WHERE handled_at < now() - ? AND split_part(key, ' ', 1) = ANY(?) LIMIT ?
)"""


def is_recorded(message: Contents) -> bool:
    """Report whether the message is a duplicate. Raise NeverAgain if its key was recorded for another body."""
    if not _count_rows("SELECT 1 FROM {schema}.inbox WHERE key = ?", message.inbox_key):
        return False
    if tag_row := name_tag_row(message):
        refuse_other_body(_count_rows(OTHER_TAGS + " HAVING count(*) > 0", message.inbox_key, tag_row))
    return True


def record_message(message: Contents) -> None:
    """Record a task that has succeeded. An error must not fail it, because that would repeat it for certain."""
    for is_last in (False, True):
        try:
            _count_rows(_RECORD, message.inbox_key, name_tag_row(message))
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
