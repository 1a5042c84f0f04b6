"""The inbox, for messages that name no database: those of 0.7.0, and handmade ones. It decides what is a duplicate."""

from __future__ import annotations

from typing import Any

from .._models import Contents
from ..postgres._django import Transaction
from ..postgres._inbox import OTHER_TAGS, name_tag_row, refuse_other_body
from ..postgres._statements import DEFAULT_SCHEMA, Statement
from . import _records
from ._sql import run_sql
from ._task_message import TaskCall

_RECORD = """WITH added AS (INSERT INTO {schema}.inbox (key) VALUES (%(key)s) ON CONFLICT DO NOTHING RETURNING 1)
INSERT INTO {schema}.inbox (key) SELECT key FROM added, nullif(%(tag_row)s::text, '') AS key WHERE key IS NOT NULL
ON CONFLICT DO NOTHING"""


def adopt_plain_call(db: Any, call: TaskCall, message: Contents) -> tuple[str, bool]:
    """Return the id of the record, and whether the inbox has the message. Raise NeverAgain if it has another body."""
    is_recorded = bool(run_sql(db, "SELECT 1 FROM {schema}.inbox WHERE key = %(key)s", key=message.inbox_key))
    if is_recorded and (tag_row := name_tag_row(message)):
        comparison = Statement(OTHER_TAGS, DEFAULT_SCHEMA, (message.inbox_key, tag_row))
        refuse_other_body(Transaction(db).run_statement(comparison))
    record_id, _ = _records.adopt_call(db, call, message)
    if is_recorded:  # A worker of 0.7.0 may have finished what a newer one had begun.
        _records.note_success(db, record_id, 1, None, is_done=True)
    return record_id, is_recorded


def record_message(db: Any, message: Contents) -> None:
    run_sql(db, _RECORD, key=message.inbox_key, tag_row=name_tag_row(message))
