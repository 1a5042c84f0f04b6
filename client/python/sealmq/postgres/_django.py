"""The driver for Django's connections, with psycopg 3 or psycopg2."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Any

from django.db import transaction

from .._errors import make_config_error
from ..django._databases import confining_writes
from ..django._settings import read_settings
from ._drivers import make_open_error, make_outside_error, make_type_error
from ._statements import DEFAULT_SCHEMA, Statement, quote_schema


class Transaction:
    def __init__(self, db: Any) -> None:
        self.db = db

    def flush_changes(self) -> None:
        """Django keeps no changes back."""

    def run_statement(self, statement: Statement) -> object:
        db = self.db
        if statement.template.startswith("SET TRANSACTION") and db.savepoint_ids:
            return None  # A TestCase has begun the transaction.
        # Django's own cursors put the values into the text of the statement, which the server and Django may log.
        with self._preparing_statement(statement) as statement:
            if db.Database.__name__ == "psycopg":
                from . import _psycopg

                return _psycopg.Transaction(db.connection).run_statement(statement)
            with db.connection.cursor() as cursor:
                cursor.execute(statement.format_with_percents(), statement.values)
                return cursor.fetchone()[0] if cursor.description else None

    def insert_row(self, insert: Statement) -> None:
        if self.db.Database.__name__ == "psycopg":
            self.run_statement(insert)
            return
        from . import _psycopg2

        with self._preparing_statement(insert) as insert, self.db.connection.cursor() as cursor:
            _psycopg2.copy_row(cursor, insert)

    @contextmanager
    def _preparing_statement(self, statement: Statement) -> Iterator[Statement]:
        """Yield the statement with the project's schema, and treat errors as Django's own queries do."""
        db = self.db
        if statement.schema == DEFAULT_SCHEMA:
            statement = replace(statement, schema=quote_schema(read_settings().schema))
        db.validate_no_broken_transaction()
        db.ensure_connection()
        with db.wrap_database_errors, transaction.mark_for_rollback_on_error(db.alias):
            yield statement


def join_transaction(db: Any) -> Transaction:
    if not _is_open(db):
        raise make_outside_error()
    return Transaction(db)


@contextmanager
def begin_transaction(db: Any) -> Iterator[Transaction]:
    if _is_open(db):
        raise make_open_error()
    with transaction.atomic(db.alias), confining_writes(db):
        yield Transaction(db)


def _is_open(db: Any) -> bool:
    """As for a durable block, a TestCase's own transactions do not count, so a test fails where production would."""
    if not hasattr(db, "atomic_blocks"):
        raise make_type_error(db)
    if db.vendor != "postgresql":
        raise make_config_error(f"the calls do not work with {db.display_name}", "Use PostgreSQL")
    if db.atomic_blocks:
        return not db.atomic_blocks[-1]._from_testcase
    return not db.get_autocommit()
