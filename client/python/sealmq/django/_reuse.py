"""Gives a job the server session of an earlier job, where Django would open a new one. It needs psycopg 3.

Only the driver's `connect` is replaced, so Django prepares and closes the connection as ever, and the job has a new
object of the driver. A session is kept only if it equals a new one:

- DISCARD ALL has dropped its settings, role, locks, cursors, prepared statements, temporary tables and channels.
- Nothing has left a trace that this statement spares (`_LASTING`), and the database has no code that could.
- No pooler is in between. It might discard another session, or need the place for another client.
- It was opened with the same parameters, and no setting of a role or a database has changed since.
- It is young, so that a changed password, rule of access or function soon applies.
"""

from __future__ import annotations

import functools
import re
import threading
import time
import weakref
from contextlib import suppress
from dataclasses import dataclass, field
from types import MethodType
from typing import Any

import psycopg
from psycopg.adapt import AdaptersMap
from psycopg.errors import FinishedPGconn
from psycopg.pq import ExecStatus, TransactionStatus

from ._sockets import Socket
from ._time_limits import format_client_check

_MAX_IDLE_SECONDS = 2.0
_MAX_AGE_SECONDS = 30.0
_RESET_SECONDS = 1.0

_LASTING = (
    r"""(?<![a-z_])(?:(?:re)?set\s+(?:local\s+|session\s+)?"?[a-z0-9_]+"?\s*[.]|set_config"?\s*[(](?!\s*'[a-z_]+')"""
    r"""|setseed|set\s+(?:local\s+|session\s+)?seed|dblink|load\s+'|temp(?:orary)?\s+table|pg_temp[.]|do\s+(?:[$']|lang))"""
)
"""Both Python and PostgreSQL read this pattern. A custom setting such as app.tenant would be '', and not undefined."""
_LASTING_IN_QUERY = re.compile(_LASTING.encode(), re.IGNORECASE)

_HAS_LASTING_CODE = f"""SELECT EXISTS (
    SELECT FROM pg_proc JOIN pg_language ON pg_language.oid = prolang
    WHERE pg_proc.oid >= 16384 AND proname <> 'outbox_end_term' AND (
        lanname NOT IN ('c', 'internal', 'sql', 'plpgsql') OR prosrc ~* $p${_LASTING}$p$
        OR CASE WHEN lanname = 'sql' THEN pg_get_functiondef(pg_proc.oid) ~* $p${_LASTING}$p$ END
        OR proconfig::text ~ '[{{,]"?[^=,]*[.][^=,]*='
    )
) OR EXISTS (SELECT FROM pg_event_trigger WHERE evtevent = 'login')""".encode()

_ROLE_SETTINGS = "SELECT array_agg(settings)::text FROM pg_db_role_setting AS settings"
_SET_TIME_ZONE = "CASE WHEN current_setting('TimeZone') <> $1 THEN set_config('TimeZone', $1, false) END"
"""Django would do the same next, with a request of its own."""
_DRIVER_OPTIONS = ("context", "cursor_factory", "prepare_threshold")
_OTHER_OPTIONS = {"autocommit", "row_factory"}


@dataclass(eq=False)
class _Session:
    connection: psycopg.Connection[Any]
    parameters: dict[str, Any]
    role_settings: bytes | None = None
    opened_at: float = field(default_factory=time.monotonic)
    idle_since: float = 0.0
    uses: int = 0
    is_marked: bool = False
    """Whether it differs from a new session for good."""
    socket: Socket | None = None

    def ask_server(self, query: bytes, *values: bytes | None) -> list[bytes | None] | None:
        """Return the first row, or None after an error."""
        with suppress(psycopg.Error):
            result = self.connection.pgconn.exec_params(query, values)
            if result.status == ExecStatus.TUPLES_OK:
                return [result.get_value(0, column) for column in range(result.nfields)]
        return None

    def begin_use(self, time_zone: bytes | None) -> bool:
        """Report whether the session works, is direct, and has the settings that a new one would get."""
        pid = self.connection.pgconn.backend_pid
        query = f"SELECT pg_backend_pid(), ({_ROLE_SETTINGS}), ({format_client_check(pid)}), {_SET_TIME_ZONE}"
        row = self.ask_server(query.encode(), time_zone)
        if not row or row[0] != str(pid).encode():
            return False
        self.uses += 1
        if self.uses == 1:
            self.role_settings = row[1]
        return row[1] == self.role_settings

    def end_use(self) -> bool:
        """Take the session from its job and begin its reset, and report whether it may be kept."""
        used = self.connection
        if self.is_marked or time.monotonic() - self.opened_at > _MAX_AGE_SECONDS or not used.lock.acquire(False):
            return False
        try:
            if used.pgconn.transaction_status != TransactionStatus.IDLE or used.pgconn.pipeline_status:
                return False
            self.connection = psycopg.Connection(used.pgconn)
            self.socket = Socket(self.connection)
            used.pgconn = FinishedPGconn()  # Whoever has kept a cursor finds it closed.
        finally:
            used.lock.release()
        try:
            self.connection.pgconn.send_query(b"DISCARD ALL")  # Nobody waits for it, as with a close.
        except psycopg.Error:
            self.connection.close()
            return False
        self.idle_since = time.monotonic()
        return True

    def await_reset(self) -> bool:
        """Report whether the reset of `end_use` has succeeded."""
        pgconn, statuses = self.connection.pgconn, []
        with suppress(psycopg.Error):
            while self.socket and (not pgconn.is_busy() or self.socket.await_input(_RESET_SECONDS)):
                if pgconn.is_busy():
                    pgconn.consume_input()
                elif result := pgconn.get_result():
                    statuses.append(result.status)
                else:
                    return statuses == [ExecStatus.COMMAND_OK] and not pgconn.notifies()
        return False


class Sessions:
    """The idle sessions of one database, for all threads."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._idle: list[_Session] = []
        self._refused_until = 0.0

    def take_session(self, parameters: dict[str, Any], time_zone: bytes | None) -> _Session | None:
        while True:
            with self._lock:
                if not self._idle:
                    return None
                session = self._idle.pop()
            is_ready = session.parameters == parameters and session.await_reset()
            if is_ready and self._check_code(session) and session.begin_use(time_zone):
                return session
            session.connection.close()

    def _check_code(self, session: _Session) -> bool:
        """Read the database's functions before a session's first reuse. That is slow, so a refusal lasts a while."""
        if time.monotonic() < self._refused_until:
            return False
        if session.uses > 1 or (answer := session.ask_server(_HAS_LASTING_CODE)) == [b"f"]:
            return True
        if answer:
            self._refused_until = time.monotonic() + _MAX_AGE_SECONDS
        return False

    def keep_session(self, session: _Session) -> None:
        with self._lock:
            self._idle.append(session)

    def close_idle(self, seconds: float = _MAX_IDLE_SECONDS) -> None:
        latest = time.monotonic() - seconds
        with self._lock:
            old = [session for session in self._idle if session.idle_since <= latest]
            self._idle = [session for session in self._idle if session.idle_since > latest]
        for session in old:
            session.connection.close()


class Driver:
    """Stands in for the module psycopg in one DatabaseWrapper."""

    def __init__(self, sessions: Sessions, time_zone: str | None) -> None:
        self._sessions = sessions
        self._time_zone = time_zone.encode() if time_zone else None
        self._current: _Session | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(psycopg, name)

    def connect(self, *arguments: Any, **options: Any) -> Any:
        self._current = None
        # A tracer replaces the function, to change or wrap each connection.
        is_plain = type(psycopg.connect) is MethodType and not hasattr(psycopg.connect, "__wrapped__")
        if arguments or not is_plain or not options.keys() >= {*_DRIVER_OPTIONS} or options.keys() & _OTHER_OPTIONS:
            return psycopg.connect(*arguments, **options)
        parameters = {name: value for name, value in options.items() if name not in _DRIVER_OPTIONS}
        if session := self._sessions.take_session(parameters, self._time_zone):
            session.connection._adapters = AdaptersMap(options["context"].adapters)
            session.connection.prepare_threshold = options["prepare_threshold"]
        else:
            session = _Session(psycopg.connect(**options), parameters)
            if not session.begin_use(self._time_zone):
                return session.connection
        session.connection.cursor_factory = _watch_cursors(options["cursor_factory"])
        session.connection._sealmq_session = weakref.ref(session)
        self._current = session
        return session.connection

    def has_prepared(self, connection: object) -> bool:
        """Report whether this is a session that has the check of `_time_limits` already."""
        return self._current is not None and self._current.connection is connection

    def keep_session(self) -> None:
        """Leave the job with a closed connection, if its session can be kept."""
        session, self._current = self._current, None
        if session and hasattr(session.connection.cursor_factory, "_is_watched") and session.end_use():
            self._sessions.keep_session(session)


@functools.cache
def _watch_cursors(kind: Any) -> Any:
    class Cursor(kind):
        _is_watched = True

        def _convert_query(self, *arguments: Any, **options: Any) -> Any:
            converted = super()._convert_query(*arguments, **options)
            if _LASTING_IN_QUERY.search(converted.query) and (session := self.connection._sealmq_session()):
                session.is_marked = True
            return converted

    return Cursor
