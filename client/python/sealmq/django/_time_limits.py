"""Ends the statements of a job at its time limit, and those of a worker that has died."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from django.db import OperationalError

from ._sockets import Socket

_CANCEL_SECONDS = 1.0


def format_client_check(pid: int) -> str:
    """Return a query that makes PostgreSQL 14 and later end a statement whose client is gone.

    A pooler invents the process ID that it tells a client. There the query does nothing, because the setting would
    stay with a session of other clients.
    """
    return f"""SELECT set_config('client_connection_check_interval', '1s', false)
    WHERE pg_backend_pid() = {pid:d} AND current_setting('client_connection_check_interval', true) = '0'"""


def request_client_check(db: Any) -> None:
    connection = db.connection
    with suppress(db.Database.Error), connection.cursor() as cursor:  # A server on Windows refuses it.
        cursor.execute(format_client_check(connection.info.backend_pid))
    if not connection.autocommit:
        connection.commit()


class TimeLimits:
    """The process outlives a job's limit by the grace period of the other jobs, in which the job could still commit."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds or math.inf
        self._lock = threading.Lock()
        self._jobs: dict[int, tuple[float, Sequence[Any]]] = {}
        self._deadline_by_thread: dict[int, float] = {}
        self.has_cut_off = False

    @contextmanager
    def watching(self, databases: Sequence[Any]) -> Iterator[None]:
        """Surround a job that has these DatabaseWrappers."""
        thread, deadline = threading.get_ident(), time.monotonic() + self._seconds
        self.guard_databases(databases)
        self._deadline_by_thread[thread] = deadline
        with self._lock:
            self._jobs[thread] = (deadline, databases)
        try:
            yield
        finally:
            del self._deadline_by_thread[thread]
            with self._lock:
                self._jobs.pop(thread, None)

    def guard_databases(self, databases: Sequence[Any]) -> None:
        """Let no statement and no commit of theirs begin after the limit of this thread's job, also in its fork."""
        for db in databases:
            if "_commit" not in vars(db):
                db.execute_wrappers.insert(0, self._call_in_time)
                db._commit = partial(self._call_in_time, db._commit)

    def _call_in_time(self, function: Callable[..., object], *arguments: object) -> object:
        if time.monotonic() >= self._deadline_by_thread.get(threading.get_ident(), math.inf):
            raise OperationalError("the job has exceeded its time limit")
        return function(*arguments)

    def cut_off_overdue_jobs(self) -> None:
        now = time.monotonic()
        with self._lock:
            for thread in [thread for thread, (deadline, _) in self._jobs.items() if deadline <= now]:
                self.has_cut_off = True
                for db in self._jobs.pop(thread)[1]:
                    if db.vendor == "postgresql" and (connection := db.connection) is not None:
                        threading.Thread(target=_cut_off, args=(connection,), name="sealmq-cancel", daemon=True).start()


def _cut_off(connection: Any) -> None:
    """Cancel the statement, which also works through a pooler, and then end the transaction with its locks."""
    with suppress(connection.Error):
        if hasattr(connection, "cancel_safe"):
            connection.cancel_safe(timeout=_CANCEL_SECONDS)
        else:
            connection.cancel()
    Socket(connection).shut_down()
