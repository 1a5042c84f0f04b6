"""The rules of the receiving call, for every driver."""

from __future__ import annotations

import asyncio
import inspect
import logging
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Literal, NoReturn, TypeAlias, TypedDict, get_args

from .._clock import read_clock
from .._errors import NeverAgain, NotNow, SealMQError, make_argument_error
from .._models import Contents, Delivery
from .._options import check_names
from ._drivers import make_unfinished_error
from ._statements import Statement, explain_setup, find_driver_error, find_state, quote_schema

_log = logging.getLogger("sealmq")

Isolation: TypeAlias = Literal["read committed", "repeatable read", "serializable"]


class InboxOptions(TypedDict, total=False):
    """The options of `handle_once`.

    Attributes:
        isolation: One of "read committed", "repeatable read" and "serializable". The default is that of the connection.
        schema: The schema of the tables. The default is "sealmq".
    """

    isolation: Isolation | None
    schema: str | None


# This is claimSQL of the Go package client/postgres.
_CLAIM = """WITH former AS MATERIALIZED (SELECT current_setting('lock_timeout') AS timeout),
limited AS MATERIALIZED (SELECT set_config('lock_timeout', '100ms', true) FROM former),
added AS (INSERT INTO {schema}.inbox (key) SELECT ?::text FROM limited ON CONFLICT DO NOTHING RETURNING 1),
tagged AS (INSERT INTO {schema}.inbox (key) SELECT key FROM added, nullif(?::text, '') AS key WHERE key IS NOT NULL
    ON CONFLICT DO NOTHING)
SELECT n, set_config('lock_timeout', timeout, true), set_config('idle_in_transaction_session_timeout', coalesce(least(
    nullif(?::bigint, 0),
    nullif(1000 * extract(epoch FROM current_setting('idle_in_transaction_session_timeout')::interval), 0)
), 0)::bigint::text, true)
FROM former, (SELECT count(*) AS n FROM added) AS counted"""

# This is otherTagsSQL of that package.
OTHER_TAGS = """SELECT count(*) FROM {schema}.inbox AS known JOIN {schema}.inbox AS tagged
    ON tagged.key > known.key || ' ' AND tagged.key < known.key || '!' AND tagged.handled_at = known.handled_at
WHERE known.key = ?::text AND tagged.key <> ?::text"""

_EARLY_COMMIT = "the handler must leave the commit to handle_once"

FORBID_COMMIT = Statement(f"DECLARE sealmq_inbox CURSOR WITH HOLD FOR SELECT current_setting('{_EARLY_COMMIT}')")
"""A COMMIT runs the query of such a cursor. That fails, so the inbox's row cannot commit with a part of the work."""

ALLOW_COMMIT = Statement("CLOSE sealmq_inbox")
"""It fails if the transaction has failed or has ended. The drivers would report neither at the commit."""

_LOCKED_STATES = ("55P03", "40001", "40P01")
"""A lock timeout, a serialization failure and a deadlock each need another transaction with the same key."""
_WRONG_CALL_STATES = ("22", "23", "3F", "42")
"""These classes are invalid data, a constraint, and a missing schema, table, column or grant."""
_DATABASE_MODULES = ("psycopg", "asyncpg", "sqlalchemy", "django.db")
_WRONG_CALL_ERRORS = {"ArgumentError", "InvalidRequestError", "ProgrammingError"}
_POSTPONE_SECONDS = 10.0
_MAX_IDLE_MILLISECONDS = 2**31 - 1


class _RollBack(Exception):
    """Ends the transaction without a commit, and the call without an error."""


class Job:
    """The checked arguments of a call."""

    def __init__(self, message: Contents, handler: Callable[[Any], object], options: InboxOptions) -> None:
        check_names(options, InboxOptions)
        if not hasattr(message, "inbox_key") or not callable(handler):
            raise TypeError("handle_once needs a database, a message and a function")
        isolation = options.get("isolation")
        if isolation is not None and isolation not in get_args(Isolation):
            raise make_argument_error(f"the option isolation must be one of: {', '.join(get_args(Isolation))}")
        self._handler = handler
        self.set_isolation = Statement("SET TRANSACTION ISOLATION LEVEL " + isolation) if isolation else None
        self._schema = quote_schema(options.get("schema"))
        self._key = message.inbox_key
        self._tag_row = name_tag_row(message)
        self._delivery = message if isinstance(message, Delivery) else None
        self._came_late = self._is_overdue()
        self._has_begun = False

    def call_handler(self, db: object) -> object:
        self._has_begun = True
        return self._handler(db)

    @contextmanager
    def judging_end(self) -> Iterator[None]:
        """Surround the transaction. The message may be acknowledged if this ends without an exception."""
        try:
            yield
        except _RollBack:
            pass
        except asyncio.CancelledError as error:
            if not self._has_begun and self._is_overdue() and not self._came_late:
                raise postpone_message("it has not answered within the time limit") from error
            raise
        except Exception as error:
            if not self._has_begun:
                raise_early_error(error, self._schema)
            if find_state(error) == "42704" and _EARLY_COMMIT in str(find_driver_error(error)):
                raise make_unfinished_error() from error
            raise

    def _is_overdue(self) -> bool:
        return self._delivery is not None and self._delivery._is_overdue

    def prepare_claim(self) -> Statement:
        """Return the statement that inserts the message's key into the inbox, and counts the new rows."""
        seconds = self._delivery._grace_ends - read_clock() if self._delivery else math.inf
        idle = 0 if seconds == math.inf else min(math.ceil(max(seconds, 1) * 1000), _MAX_IDLE_MILLISECONDS)
        return Statement(_CLAIM, self._schema, (self._key, self._tag_row, idle))

    def prepare_comparison(self) -> Statement | None:
        """Return the statement that counts the other tags of a known key, unless the message has no tag."""
        return Statement(OTHER_TAGS, self._schema, (self._key, self._tag_row)) if self._tag_row else None

    def skip_returned_message(self) -> None:
        """Roll back if the handler has asked to get the message again."""
        if self._delivery and self._delivery._has_failed_nack:
            raise make_argument_error("the handler has returned after its nack had failed")
        if self._delivery and self._delivery._is_returned:
            raise _RollBack


def name_tag_row(message: Contents) -> str:
    """Return the row that records the message's inbox tag, or "" if it has none. A test's stand-in needs only a key."""
    tag = getattr(message, "inbox_tag", None)
    return f"{message.inbox_key} {tag}" if isinstance(tag, str) and tag else ""


def refuse_other_body(other_tags: object) -> None:
    if other_tags:
        raise NeverAgain(
            "id_conflict: the inbox has handled another body under this idempotency key. "
            "If the message is new work, send it under a new key. Then discard this dead letter"
        )


def skip_duplicate(other_tags: object) -> NoReturn:
    refuse_other_body(other_tags)
    raise _RollBack


def refuse_async_handler(handler: object) -> None:
    if inspect.iscoroutinefunction(handler):
        raise TypeError("the handler is async: use sealmq.aio.postgres")


def refuse_unrun_work(returned: object) -> None:
    if inspect.iscoroutine(returned):
        returned.close()
    if inspect.isawaitable(returned):
        raise TypeError("the handler has returned work that nobody awaits: await it, with sealmq.aio.postgres")
    if inspect.isgenerator(returned) or inspect.isasyncgen(returned):
        raise TypeError("the handler is a generator, so its code has not run")


def raise_early_error(error: Exception, schema: str) -> NoReturn:
    """Raise what an error means that has come before the handler. A failure of the database postpones the message."""
    if find_state(error) in _LOCKED_STATES:
        _log.warning(
            "a message was postponed, because another transaction has locked its inbox key. "
            "If its worker has lost its machine, that lasts until PostgreSQL ends the transaction"
        )
        raise NotNow(_POSTPONE_SECONDS) from error
    if _is_outage(error):
        cause = find_driver_error(error)  # SQLAlchemy's own text has the statement's values.
        raise postpone_message(f"{type(cause).__name__}: {cause}") from error
    if explained := explain_setup(error, "inbox", schema):
        raise explained from error
    raise error


def postpone_message(cause: str) -> NotNow:
    """Log the cause, and return the exception to raise."""
    _log.error("a message was postponed, because the inbox's database cannot be used: %s", cause)
    return NotNow(_POSTPONE_SECONDS)


def _is_outage(error: Exception) -> bool:
    if state := find_state(error):
        return not state.startswith(_WRONG_CALL_STATES)
    if isinstance(error, SealMQError):
        return False
    kinds = [kind for kind in type(error).__mro__ if kind.__module__.startswith(_DATABASE_MODULES)]
    if any(kind.__name__ in _WRONG_CALL_ERRORS for kind in kinds):
        return False
    return bool(kinds) or isinstance(error, OSError)  # asyncpg does not wrap the errors of its socket.


@contextmanager
def explaining_check() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        raise make_unfinished_error() from error
