"""Runs the statements about records. They bypass Django's log of queries, as those of the outbox do."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from django.db import Error

from ..postgres._statements import find_state, quote_schema
from ._settings import read_settings


def run_sql(db: Any, template: str, **values: object) -> list[tuple[Any, ...]]:
    """Return the rows of a statement with `%(name)s` for each value, and `{schema}` for the outbox's schema."""
    if "{schema}" in template:
        template = template.replace("{schema}", quote_schema(read_settings().schema).replace("%", "%%"))
    db.validate_no_broken_transaction()
    db.ensure_connection()
    with db.wrap_database_errors, db.create_cursor() as cursor:
        cursor.execute(template, values)
        return list(cursor.fetchall()) if cursor.description else []


@contextmanager
def own_transaction(db: Any) -> Iterator[None]:
    """Begin a transaction on a connection in autocommit mode, which `transaction.atomic` need not know."""
    run_sql(db, "BEGIN ISOLATION LEVEL READ COMMITTED")
    try:
        yield
    except BaseException:
        with suppress(Error):
            run_sql(db, "ROLLBACK")
        raise
    run_sql(db, "COMMIT")


def explain_failure(error: BaseException) -> str:
    """Return the first line of a database's error, because the later ones can quote a row."""
    if find_state(error) in ("42P01", "3F000", "42883"):
        return "it lacks SealMQ's tables. Run manage.py migrate"
    return str(error).partition("\n")[0] or type(error).__name__
