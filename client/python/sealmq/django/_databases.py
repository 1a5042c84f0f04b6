"""Refuses what would break a promise, because it belongs to another transaction than the outbox or the inbox."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.utils.connection import ConnectionProxy

from .._errors import ConfigError, make_config_error
from ._settings import read_settings

_WRITE = re.compile(
    r"(?:\s|--[^\n]*|/\*.*?\*/)*+(?:(?:INSERT|UPDATE|DELETE|MERGE|REPLACE|TRUNCATE|CREATE|ALTER|DROP|CALL|DO)\b"
    r"|WITH\b.*?[()]\s*+(?:INSERT|UPDATE|DELETE|MERGE)\b)",
    re.IGNORECASE | re.DOTALL,
)

_inbox_connection: ContextVar[Any] = ContextVar("sealmq_inbox_connection", default=None)
"""The connection whose transaction has the inbox's row, while the work for that row runs."""


def list_connections() -> list[Any]:
    """Return this thread's connections, without opening any. A database that is never used may lack its driver."""
    found = []
    for alias in connections:
        with suppress(ImproperlyConfigured):
            found.append(connections[alias])
    return found


def refuse_other_transaction() -> None:
    """Raise ConfigError if a task that is enqueued here would not share the fate of the caller's transaction."""
    own = connections[read_settings().database]
    if _inbox_connection.get() not in (None, own):
        raise _explain_write(own)
    for db in connections.all(initialized_only=True):
        if db is not own and _count_transactions(db) > _is_ended_with(db, own):
            raise make_config_error(
                f"a task cannot join the transaction of the database {db.alias!r}, because the outbox is in "
                f"{own.alias!r}",
                f"Name {db.alias!r} in SEALMQ['DATABASE'], or enqueue in an on_commit of that database",
            )


def _count_transactions(db: Any) -> int:
    """Count the levels of atomic blocks. As for a durable block, those of a TestCase do not count."""
    if db.atomic_blocks:
        return sum(not block._from_testcase for block in db.atomic_blocks)
    return int(db.connection is not None and not db.autocommit)


def _is_ended_with(db: Any, own: Any) -> bool:
    """Report whether Django has begun a transaction of each for a request. A view's error rolls both back."""
    return all(each.settings_dict["ATOMIC_REQUESTS"] and _count_transactions(each) for each in (db, own))


@contextmanager
def confining_writes(db: Any) -> Iterator[None]:
    """Let the block write only through this connection. Any other write would repeat with a retry."""
    db = connections[db.alias] if isinstance(db, ConnectionProxy) else db
    token = _inbox_connection.set(db)
    try:
        with ExitStack() as wrappers:
            for other in list_connections():
                if other is not db:
                    wrappers.enter_context(other.execute_wrapper(_refuse_write))
            yield
    finally:
        _inbox_connection.reset(token)


def confine_fork() -> None:
    """Apply `confining_writes` to the new connections of a fork, if it has begun in that block."""
    if _inbox_connection.get() is not None:
        for db in list_connections():
            db.execute_wrappers.append(_refuse_write)


def _refuse_write(execute: Callable[..., object], sql: object, params: object, many: bool, context: Any) -> object:
    db = context["connection"]
    if _WRITE.match(sql.as_string(db.connection) if hasattr(sql, "as_string") else str(sql)):
        raise _explain_write(db)
    return execute(sql, params, many, context)


def _explain_write(db: Any) -> ConfigError:
    alias = _inbox_connection.get().alias
    if db.alias == alias:
        return make_config_error(
            "a fork or a thread cannot write exactly once, because it is outside the transaction of the inbox",
            "Let it return its results, and write them in the job itself",
        )
    return make_config_error(
        f"a write to the database {db.alias!r} cannot take effect exactly once, because the inbox is in {alias!r}",
        f"Name {db.alias!r} in SEALMQ['DATABASE'], or write in a task without @once",
    )
