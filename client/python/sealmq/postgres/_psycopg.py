"""The driver for the blocking connections and pools of psycopg 3."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import psycopg
from psycopg.pq import TransactionStatus
from psycopg.rows import tuple_row

from ._drivers import make_open_error, make_outside_error, make_type_error, make_unfinished_error, reserving
from ._statements import Statement


class Transaction:
    def __init__(self, db: psycopg.Connection[Any]) -> None:
        self.db = db

    def flush_changes(self) -> None:
        """psycopg keeps no changes back."""

    def run_statement(self, statement: Statement) -> object:
        # The connection's own cursors may have other placeholders and rows, and a pooler may lose what is prepared.
        with psycopg.Cursor(self.db, row_factory=tuple_row) as cursor:
            cursor.execute(statement.format_with_percents(), statement.values, prepare=False)
            _await_pipeline(self.db)
            return cursor.fetchall()[0][0] if cursor.description else None

    def insert_row(self, insert: Statement) -> None:
        self.run_statement(insert)


def _await_pipeline(db: psycopg.Connection[Any]) -> None:
    """In pipeline mode, results and the state of the transaction are known only after this."""
    if db.pgconn.pipeline_status:
        with db.pipeline():
            pass


def join_transaction(db: Any) -> Transaction:
    if not isinstance(db, psycopg.Connection):
        raise make_outside_error() if is_pool(db) else make_type_error(db)
    _await_pipeline(db)
    refuse_autocommit(db)
    return Transaction(db)


@contextmanager
def begin_transaction(db: Any) -> Iterator[Transaction]:
    if is_pool(db):
        with db.connection() as connection, begin_transaction(connection) as transaction:
            yield transaction
    elif isinstance(db, psycopg.Connection):
        with guarding_connection(db) as note_begin, db.transaction(), refusing_rollback():
            note_begin()
            yield Transaction(db)
    else:
        raise make_type_error(db)


def is_pool(db: object) -> bool:
    return hasattr(db, "getconn")


def refuse_autocommit(db: psycopg.BaseConnection[Any]) -> None:
    if db.autocommit and db.info.transaction_status == TransactionStatus.IDLE:
        raise make_outside_error()


@contextmanager
def guarding_connection(db: psycopg.BaseConnection[Any]) -> Iterator[Callable[[], None]]:
    """Refuse an open transaction, and close a connection whose BEGIN or end was interrupted.

    psycopg would leave such a connection in its transaction. Call the function that this yields after the BEGIN.
    """
    has_begun = False

    def note_begin() -> None:
        nonlocal has_begun
        has_begun = True

    with reserving(db):
        if db.info.transaction_status not in (TransactionStatus.IDLE, TransactionStatus.UNKNOWN):
            raise make_open_error()
        try:
            yield note_begin
        finally:
            if not has_begun or db.info.transaction_status != TransactionStatus.IDLE:
                db.pgconn.finish()


@contextmanager
def refusing_rollback() -> Iterator[None]:
    """A transaction block would swallow psycopg's exception Rollback, and the message would be acknowledged."""
    try:
        yield
    except psycopg.Rollback as error:
        raise make_unfinished_error() from error
