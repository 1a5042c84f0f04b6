"""The driver for the blocking engines, sessions and connections of SQLAlchemy 2."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from sqlalchemy import Connection, Engine, event
from sqlalchemy.dialects.postgresql.psycopg2 import PGDialect_psycopg2
from sqlalchemy.exc import UnboundExecutionError
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from .._errors import make_config_error
from ._drivers import make_open_error, make_outside_error, make_type_error, make_unfinished_error, reserving
from ._statements import Statement
from ._undecided import watch_send

_DRIVERS = ("psycopg", "psycopg2", "asyncpg")
_COPY_OPTION = "sealmq_copy"


class Transaction:
    def __init__(self, db: Session | Connection, connection: Connection) -> None:
        self.db = db
        self._connection = connection

    def flush_changes(self) -> None:
        if isinstance(self.db, Session) and not self.db._flushing:  # An event of a flush may send.
            self.db.flush()

    def run_statement(self, statement: Statement) -> object:
        has_numbers = self._connection.dialect.driver == "asyncpg"
        text = statement.format_with_numbers() if has_numbers else statement.format_with_percents()
        result = self._connection.exec_driver_sql(text, statement.values, {"stream_results": False})
        return result.scalar() if result.returns_rows else None

    def insert_row(self, insert: Statement) -> None:
        connection = self._connection
        if connection.dialect.driver == "psycopg2":
            options = {_COPY_OPTION: insert, "stream_results": False, "no_parameters": False}
            connection.exec_driver_sql(f"COPY {insert.schema}.outbox FROM STDIN", (), options)
        else:
            with _binding_on_server(connection):
                self.run_statement(insert)
        watch_send(self.db, connection)


def _copy_row(cursor: Any, statement: str, parameters: object, context: Any) -> bool:
    """Run a send's COPY in place of `execute`. SQLAlchemy then begins a transaction and treats errors as usual."""
    insert = context and context.execution_options.get(_COPY_OPTION)
    if not insert:
        return False
    from . import _psycopg2

    _psycopg2.copy_row(cursor, insert)
    return True


event.listen(PGDialect_psycopg2, "do_execute", _copy_row)


@contextmanager
def _binding_on_server(connection: Connection) -> Iterator[None]:
    """Set aside a ClientCursor of psycopg 3, which would put the values into the text of the statement."""
    driver_connection: Any = connection.connection.driver_connection
    with ExitStack() as stack:
        if connection.dialect.driver == "psycopg":
            from psycopg import AsyncClientCursor, AsyncCursor, ClientCursor, Cursor

            own = driver_connection.cursor_factory
            if isinstance(own, type) and issubclass(own, ClientCursor | AsyncClientCursor):
                stack.callback(setattr, driver_connection, "cursor_factory", own)
                driver_connection.cursor_factory = AsyncCursor if connection.dialect.is_async else Cursor
        yield


def join_transaction(db: Any) -> Transaction:
    if isinstance(db, scoped_session):
        db = db()
    if not isinstance(db, Session | Connection):
        raise make_outside_error() if isinstance(db, Engine | sessionmaker) else make_type_error(db)
    connection = db.connection(bind_arguments={"bind": _find_bind(db)}) if isinstance(db, Session) else db
    _check_dialect(connection)
    if _is_autocommit(connection):
        raise make_outside_error()
    return Transaction(db, connection)


@contextmanager
def begin_transaction(db: Any) -> Iterator[Transaction]:
    with ExitStack() as stack:
        if isinstance(db, Engine):
            db = stack.enter_context(db.connect())
        elif isinstance(db, sessionmaker):
            db = stack.enter_context(db())
        elif isinstance(db, scoped_session):
            db = db()
        if not isinstance(db, Session | Connection):
            raise make_type_error(db)
        stack.enter_context(reserving(db))
        # A session would return its own connection to the pool before the autocommit mode could be restored.
        bind = _find_bind(db) if isinstance(db, Session) else db
        if db.in_transaction():
            raise make_open_error()
        _check_dialect(bind)
        if isinstance(bind, Connection) and bind.in_transaction():
            yield stack.enter_context(_begin_in_test(db, bind))
            return
        connection = stack.enter_context(bind.connect()) if isinstance(bind, Engine) else bind
        afterwards = stack.enter_context(ExitStack())
        # A check that fails after the handler's rollback begins a transaction, which this ends.
        stack.callback(connection.rollback)
        with db.begin():
            if isinstance(db, Session):
                db.connection(bind_arguments={"bind": connection})
            if _is_autocommit(connection):
                afterwards.callback(_set_level, connection, "AUTOCOMMIT")
                _set_level(connection, connection.default_isolation_level)
            yield Transaction(db, connection)


@contextmanager
def _begin_in_test(db: Session | Connection, connection: Connection) -> Iterator[Transaction]:
    """Begin a savepoint in the outer transaction of SQLAlchemy's recipe for tests.

    A program can have such a session too. It is refused, because its message would be acknowledged before the commit.
    """
    if not isinstance(db, Session) or db.join_transaction_mode != "create_savepoint" or not _is_test_running():
        raise make_open_error()
    with db.begin() as savepoint:
        db.connection(bind_arguments={"bind": connection})
        yield _TestTransaction(db, connection)
        if not savepoint.is_active:  # The server lets a handler release a savepoint, unlike a commit.
            raise make_unfinished_error()


class _TestTransaction(Transaction):
    def run_statement(self, statement: Statement) -> object:
        if statement.template.startswith("SET TRANSACTION"):
            return None  # The test has begun the transaction.
        return super().run_statement(statement)


def _is_test_running() -> bool:
    """pytest sets a variable for each test, and unittest's runner registers its result for as long as that lives."""
    return "PYTEST_CURRENT_TEST" in os.environ or bool(getattr(sys.modules.get("unittest.signals"), "_results", None))


def _find_bind(session: Session) -> Engine | Connection:
    """Return the session's default engine, or else the only one among its `binds`."""
    try:
        return session.get_bind()
    except UnboundExecutionError:
        by_class = getattr(session, "binds", None) or getattr(session, "_Session__binds", {})  # It is private in 2.0.
        if not by_class:
            raise
    binds: set[Engine | Connection] = set(by_class.values())
    if len(binds) > 1:
        detail = f"the session has {len(binds)} engines in its binds, and no default one"
        raise make_config_error(detail, "Give it the engine that has SealMQ's tables as its bind")
    return binds.pop()


def _check_dialect(bind: Engine | Connection) -> None:
    dialect = bind.dialect
    if dialect.name != "postgresql" or dialect.driver not in _DRIVERS:
        detail = f"the calls do not work with {dialect.name}+{dialect.driver}"
        raise make_config_error(detail, f"Use PostgreSQL with one of: {', '.join(_DRIVERS)}")


def _is_autocommit(connection: Connection) -> bool:
    """Ask the driver, because SQLAlchemy does not know of a mode that `connect_args` or an event has set."""
    driver_connection: Any = connection.connection.dbapi_connection
    return bool(driver_connection.autocommit)


def _set_level(connection: Connection, level: Any) -> None:
    if not connection.closed and not connection.invalidated:
        driver_connection: Any = connection.connection.dbapi_connection
        connection.dialect.set_isolation_level(driver_connection, level)
