"""What the two calls need of a driver. Each driver has a module here, and most have one in `sealmq.aio.postgres`."""

from __future__ import annotations

import importlib
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager
from typing import Any, Protocol

from .._errors import SealMQError, make_argument_error
from ._statements import Statement


class Transaction(Protocol):
    db: Any
    """What a handler gets."""

    def flush_changes(self) -> None:
        """Write what an ORM has kept back."""

    def run_statement(self, statement: Statement) -> object:
        """Return the first value of the result, or None if there is none."""

    def insert_row(self, insert: Statement) -> None:
        """Add the row of a send, and keep its values out of the text of every statement."""


class Driver(Protocol):
    def join_transaction(self, db: Any) -> Transaction:
        """Return the caller's transaction, or raise `make_outside_error()`."""

    def begin_transaction(self, db: Any) -> AbstractContextManager[Transaction]:
        """Begin a transaction in any mode, or raise `make_open_error()`. It commits unless there is an exception."""


class AsyncTransaction(Protocol):
    db: Any

    async def flush_changes(self) -> None: ...

    async def run_statement(self, statement: Statement) -> object: ...

    async def insert_row(self, insert: Statement) -> None: ...


class AsyncDriver(Protocol):
    async def join_transaction(self, db: Any) -> AsyncTransaction: ...

    def begin_transaction(self, db: Any) -> AbstractAsyncContextManager[AsyncTransaction]: ...


_MODULE_BY_LIBRARY = {
    "django": "_django",
    "psycopg": "_psycopg",
    "psycopg_pool": "_psycopg",
    "sqlalchemy": "_sqlalchemy",
}


def find_driver(db: object, package: str) -> Any:
    """Return the module of a package that takes `db`. A proxy, such as Flask's, names the class of its object."""
    for kind in db.__class__.__mro__:
        module = _MODULE_BY_LIBRARY.get(kind.__module__.partition(".")[0])
        if module is None:
            continue
        is_async = kind.__name__.lower().startswith("async")
        fitting = "sealmq.aio.postgres" if is_async else "sealmq.postgres"
        if fitting != package:
            raise TypeError(f"this {kind.__name__} is {'async' if is_async else 'blocking'}: use {fitting}")
        return importlib.import_module(f"{package}.{module}")
    raise make_type_error(db)


_reserved: dict[int, object] = {}


@contextmanager
def reserving(db: object) -> Iterator[None]:
    """Refuse a connection or a session that another job is using, even if that has not yet begun its transaction."""
    token = object()
    holder = _reserved.setdefault(id(db), token)
    if holder is not token:
        raise make_open_error()
    try:
        yield
    finally:
        del _reserved[id(db)]


def make_type_error(db: object) -> TypeError:
    name = f"{type(db).__module__}.{type(db).__name__}"
    return TypeError(f"the database must be an object of psycopg 3, SQLAlchemy or Django, not {name}")


def make_outside_error() -> SealMQError:
    hint = "Pass the connection or the session of a transaction, and not a pool or one in autocommit mode"
    return make_argument_error("the database is not in a transaction, so nothing was sent", hint)


def make_open_error() -> SealMQError:
    hint = "Pass a pool, an engine or a sessionmaker"
    return make_argument_error("handle_once commits its own transaction, and one is already open", hint)


def make_unfinished_error() -> SealMQError:
    hint = "Let errors of the database pass or use a savepoint, and leave the commit to handle_once"
    return make_argument_error("the transaction of the handler has failed or has ended", hint)
