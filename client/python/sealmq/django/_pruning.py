"""Deletes the old records, return values and inbox keys of a queue."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

from ._settings import Queues, read_settings
from ._sql import own_transaction, run_sql

_BATCH_ROWS = 5000
_KEEP_VALUES = timedelta(days=7)
_DEFAULT_RELAY_KEEP = timedelta(days=7)
_DEFAULT_DEAD_KEEP = timedelta(days=14)

_MAY_READ_OUTBOX = """SELECT bool_and(has_table_privilege(quote_ident(%(schema)s) || '.' || name, 'SELECT'))
FROM unnest(ARRAY['outbox_state', 'outbox_sent']) AS name"""

# A relay that has not stored its flags, is stopped or holds rows keeps them for longer than it says.
_RELAY_KEEP = """SELECT greatest(
    (SELECT (history -> 'flags' ->> 'keep_ns')::float8 / 1e9 * interval '1 second' FROM {schema}.outbox_state),
    now() - (SELECT min(sent_at) FROM {schema}.outbox_sent),
    now() - (SELECT min(created_at) FROM {schema}.outbox WHERE destination = %(mailbox)s))"""

_DELETE_KEYS = "DELETE FROM {schema}.inbox WHERE {range} AND split_part(key, ' ', 1) = %(mailbox)s"

_DELETE_RECORDS = """DELETE FROM sealmq_task WHERE id = ANY (ARRAY (
    SELECT id FROM sealmq_task WHERE {range} AND mailbox = %(mailbox)s AND state NOT IN ('ready', 'running')
        AND {schema}.outbox_find_task(id) IS NULL FOR UPDATE SKIP LOCKED))"""

_CLEAR_VALUES = "UPDATE sealmq_task SET return_value = NULL WHERE {range} AND return_value IS NOT NULL"

# With stale statistics, each batch would read the whole table.
_USE_INDEX = "SELECT set_config(name, 'off', true) FROM unnest('{enable_seqscan, enable_bitmapscan, jit}'::text[]) name"


def find_age(db: Any, mailbox: str, queues: Queues) -> timedelta:
    """Return KEEP, unless a copy can arrive later: after the relay's --keep, and the mailbox's ttl and dead-keep."""
    seen = run_sql(db, "SELECT longest_stay FROM sealmq_queue WHERE mailbox = %(mailbox)s", mailbox=mailbox)
    stay = max([queues.ttl + _DEFAULT_DEAD_KEEP, *(row[0] for row in seen if row[0])])
    may_read = run_sql(db, _MAY_READ_OUTBOX, schema=read_settings().schema)[0][0]
    keep = run_sql(db, _RELAY_KEEP, mailbox=mailbox)[0][0] if may_read else None
    return max(queues.keep, stay + max(keep or timedelta(), _DEFAULT_RELAY_KEEP))


def prune_keys(db: Any, mailbox: str, age: timedelta) -> int:
    """Return their number. A key begins with its mailbox and a space."""
    return _change_old_rows(db, "{schema}.inbox", "handled_at", _DELETE_KEYS, mailbox, age)


def prune_records(db: Any, mailbox: str, age: timedelta) -> int:
    return _change_old_rows(db, "sealmq_task", "changed_at", _DELETE_RECORDS, mailbox, age)


def clear_values(db: Any) -> int:
    rows = "(SELECT finished_at FROM sealmq_task WHERE return_value IS NOT NULL) AS valued"
    return _change_old_rows(db, rows, "finished_at", _CLEAR_VALUES, "", _KEEP_VALUES)


def _change_old_rows(db: Any, rows: str, time: str, change: str, mailbox: str, age: timedelta) -> int:
    """Walk along the index of a time in short transactions. Each begins where the last has ended, to stay linear."""
    find_end = f"""SELECT max({time})::text FROM (SELECT {time} FROM {rows}
        WHERE {time} > %(after)s::timestamptz AND {time} < now() - %(age)s ORDER BY 1 LIMIT {_BATCH_ROWS}) AS batch"""
    change = change.replace("{range}", f"{time} > %(after)s::timestamptz AND {time} <= %(end)s::timestamptz")
    after, total = "-infinity", 0
    while True:
        with own_transaction(db):
            run_sql(db, _USE_INDEX)
            if (end := run_sql(db, find_end, after=after, age=age)[0][0]) is None:
                return total
            count = f"WITH changed AS ({change} RETURNING 1) SELECT count(*) FROM changed"
            total += run_sql(db, count, after=after, end=end, mailbox=mailbox)[0][0]
        after = end
