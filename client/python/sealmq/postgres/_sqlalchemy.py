"""The driver for the blocking engines, sessions and connections of SQLAlchemy 2."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from sqlalchemy import Connection, Engine
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from .._errors import make_config_error
from ._drivers import make_open_error, make_outside_error, make_type_error, reserving
from ._statements import Statement

_DRIVERS = ("psycopg", "psycopg2", "asyncpg")


class Transaction:
    def __init__(self, db: Session | Connection, connection: Connection) -> None:
        self.db = db
        self._connection = connection

    def flush_changes(self) -> None:
        if isinstance(self.db, Session):
            self.db.flush()

    def run_statement(self, statement: Statement) -> object:
        has_numbers = self._connection.dialect.driver == "asyncpg"
        text = statement.format_with_numbers() if has_numbers else statement.format_with_percents()
        result = self._connection.exec_driver_sql(text, statement.values, {"stream_results": False})
        return result.scalar() if result.returns_rows else None


def join_transaction(db: Any) -> Transaction:
    if isinstance(db, scoped_session):
        db = db()
    if not isinstance(db, Session | Connection):
        raise make_outside_error() if isinstance(db, Engine | sessionmaker) else make_type_error(db)
    connection = db.connection() if isinstance(db, Session) else db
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
        bind = db.get_bind() if isinstance(db, Session) else db
        if db.in_transaction() or (isinstance(bind, Connection) and bind.in_transaction()):
            raise make_open_error()
        _check_dialect(bind)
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
