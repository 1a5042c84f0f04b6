"""Gives each job the connections that a view would get, and keeps them out of its forks."""

from __future__ import annotations

import logging
import os
import sys
import threading
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from django.core.cache import caches
from django.db import close_old_connections, connections, reset_queries
from django.db.backends.signals import connection_created

from ._databases import confine_fork, list_connections
from ._own_connections import close_own_connections
from ._sockets import Socket
from ._time_limits import TimeLimits, request_client_check
from ._transactions import refusing_open_transactions

if TYPE_CHECKING:
    from ._reuse import Sessions

_log = logging.getLogger("sealmq")

_LOOK_EVERY = 0.1
_POOL_SIZE, _POOL_TIMEOUT = 4, 30.0
"""These are the defaults of psycopg_pool."""
_UNLIMITED_POOL_TIMEOUT = 86400.0


class JobConnections:
    """It changes the settings of the databases for the whole process."""

    def __init__(self, jobs: int, time_limit: float) -> None:
        self._limits = TimeLimits(time_limit)
        self._sessions_by_alias: dict[str, Sessions] = {}
        self._socket_by_connection: weakref.WeakKeyDictionary[Any, Socket] = weakref.WeakKeyDictionary()
        self._inherited: list[object] = []
        self._has_ended = threading.Event()
        connections.close_all()
        for db in list_connections():
            self._adapt_database(db, jobs, time_limit)

    def _adapt_database(self, db: Any, jobs: int, time_limit: float) -> None:
        chosen = db.settings_dict
        chosen["CONN_HEALTH_CHECKS"] = True  # Unlike a request, a job would spend an attempt on a dead connection.
        if db.vendor != "postgresql":
            return
        if pool := chosen["OPTIONS"].get("pool"):
            db.close_pool()
            chosen["OPTIONS"] = chosen["OPTIONS"] | {"pool": _fit_pool(db.alias, pool, jobs, time_limit)}
        elif chosen["CONN_MAX_AGE"] == 0 and db.Database is sys.modules.get("psycopg"):
            from ._reuse import Sessions

            self._sessions_by_alias[db.alias] = Sessions()

    @contextmanager
    def serving(self) -> Iterator[None]:
        """Surround all jobs."""
        connection_created.connect(self._prepare_connection)
        os.register_at_fork(after_in_child=self._detach_fork)
        keeper = threading.Thread(target=self._keep_times, name="sealmq-connections", daemon=True)
        keeper.start()
        try:
            yield
        finally:
            self._has_ended.set()
            keeper.join()
            for sessions in self._sessions_by_alias.values():
                sessions.close_idle(0)
            close_own_connections()

    def _keep_times(self) -> None:
        while not self._has_ended.wait(_LOOK_EVERY):
            self._limits.cut_off_overdue_jobs()
            for sessions in self._sessions_by_alias.values():
                sessions.close_idle()

    @contextmanager
    def surround_job(self) -> Iterator[None]:
        """Do for a job what Django does for a request."""
        databases = list_connections()
        drivers = [self._ensure_driver(db) for db in databases if db.alias in self._sessions_by_alias]
        reset_queries()
        close_old_connections()
        try:
            with self._limits.watching(databases), refusing_open_transactions():
                yield
        finally:
            if not self._limits.has_cut_off:
                for driver in drivers:
                    driver.keep_session()
            close_old_connections()

    def _ensure_driver(self, db: Any) -> Any:
        if "Database" not in vars(db):
            from ._reuse import Driver

            db.Database = Driver(self._sessions_by_alias[db.alias], db.timezone_name)
        return db.Database

    def _prepare_connection(self, connection: Any, **_: object) -> None:
        db = connection
        if db.vendor != "postgresql" or db.connection in self._socket_by_connection:  # A pool lends it again.
            return
        self._socket_by_connection[db.connection] = Socket(db.connection)
        if not (hasattr(db.Database, "has_prepared") and db.Database.has_prepared(db.connection)):
            request_client_check(db)

    def _detach_fork(self) -> None:
        """Let a fork open its own connections. The parent's stay alive, because their end may send a goodbye."""
        for handler in (connections, caches):
            for alias in handler:
                if hasattr(handler._connections, alias):
                    self._inherited.append(handler[alias])
                    del handler[alias]
        for chosen in connections.settings.values():  # The threads of a pool are gone.
            chosen["OPTIONS"] = {name: value for name, value in chosen["OPTIONS"].items() if name != "pool"}
        self._limits.guard_databases(list_connections())
        confine_fork()


def _fit_pool(alias: str, given: Any, jobs: int, time_limit: float) -> dict[str, Any]:
    """Return the options of a pool that has a place for each job, or in which the jobs wait for one."""
    options = {} if given is True else dict(given)
    size = options.get("max_size") or options.get("min_size")
    if size is None:
        return options | {"max_size": max(jobs, _POOL_SIZE)}
    if size >= jobs:
        return options
    _log.warning("the pool of the database %r has %d connections for %d jobs, so jobs may wait", alias, size, jobs)
    # The timeout suits a request. A job must give up before its time limit, which would end the process.
    patience = time_limit / 2 if time_limit else _UNLIMITED_POOL_TIMEOUT
    return options | {"timeout": max(options.get("timeout", _POOL_TIMEOUT), patience)}
