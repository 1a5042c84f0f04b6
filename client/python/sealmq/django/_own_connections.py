"""The worker's own lasting connections, for its records. They are outside Django's pool, and no task sees them."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from django.db import Error, connections

from ._settings import read_settings
from ._sockets import Socket

_MAX_CONNECTIONS = 4


class OwnConnection:
    """A connection to the configured database in autocommit mode. Any thread may use it, but only one at a time."""

    def __init__(self) -> None:
        model = connections[read_settings().database]
        options = {name: value for name, value in model.settings_dict["OPTIONS"].items() if name != "pool"}
        options.pop("isolation_level", None)
        options["application_name"] = "sealmq_worker"
        changes = {"OPTIONS": options, "AUTOCOMMIT": True, "CONN_HEALTH_CHECKS": False}
        self.db = type(model)(model.settings_dict | changes, model.alias)
        self.db.inc_thread_sharing()
        try:
            self.db.ensure_connection()
        except BaseException:
            self.close()
            raise
        self._socket = Socket(self.db.connection)

    def is_ready(self) -> bool:
        """Report whether it is open and outside a transaction, without a request to the server."""
        return self._socket.is_quiet() and self.db.autocommit and not self.db.connection.info.transaction_status

    def close(self) -> None:
        with suppress(Error):
            self.db.close()


class _Lender:
    def __init__(self) -> None:
        self.forget_all()

    def forget_all(self) -> None:
        self.places = threading.Semaphore(_MAX_CONNECTIONS)
        self.idle: list[OwnConnection] = []

    def take_connection(self) -> OwnConnection:
        while True:
            try:
                own = self.idle.pop()
            except IndexError:
                return OwnConnection()
            if own.is_ready():
                return own
            own.close()


_lender = _Lender()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_lender.forget_all)


@contextmanager
def borrow_connection() -> Iterator[Any]:
    """Lend a DatabaseWrapper for a few statements, or raise Django's error if the database is down.

    The ORM and `transaction.atomic` do not use it. Blocks must not be nested, because they wait for a free connection.
    """
    with _lender.places:
        own = _lender.take_connection()
        try:
            yield own.db
        finally:
            own.db.queries_log.clear()
            _lender.idle.append(own)


def close_own_connections() -> None:
    """Close those that nobody has borrowed."""
    with suppress(IndexError):
        while True:
            _lender.idle.pop().close()
