"""The rules of the sending call, for every driver."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TypedDict, get_args

from .._errors import make_argument_error, make_config_error
from .._options import Body, Duration, Priority, check_names, to_bytes, to_seconds
from .._tracing import find_trace
from ._drivers import Driver, find_driver
from ._statements import Statement, explain_setup, find_driver_error, find_state, quote_schema


class OutboxOptions(TypedDict, total=False):
    """The options of `send`.

    Attributes:
        order_key: Keeps the messages with the same destination and key in order, within a transaction and between
            transactions that do not overlap. If they can overlap, update or lock the key's own row before the send.
        delay: Deliver the message only after this time from the call.
        ttl: The message expires after this time from the call, from one minute.
        priority: One of "low", "normal", "high" and "urgent". It cannot go with an `order_key`.
        schema: The schema of the tables. The default is "sealmq".
    """

    order_key: str | None
    content_type: str | None
    headers: Mapping[str, str] | None
    delay: Duration | None
    ttl: Duration | None
    priority: Priority | None
    schema: str | None


COLUMNS = "destination, body, order_key, content_type, priority, headers, delay, ttl"
_VALUES = """?::text, ?::bytea, ?::text, ?::text, ?::text, ?::text::jsonb,
    ?::bigint * interval '1 microsecond', ?::bigint * interval '1 microsecond'"""
_INSERT = f"INSERT INTO {{schema}}.outbox ({COLUMNS})\nVALUES ({_VALUES})"
_INSERT_TASK = f"INSERT INTO {{schema}}.outbox ({COLUMNS}, task)\nVALUES ({_VALUES}, ?::text::uuid)"

NO_COPY_HINT = "Use psycopg 3"

_DESTINATION = re.compile(r"(([a-z0-9][a-z0-9_-]*|[*])[.])*([a-z0-9][a-z0-9_-]*|[*>])")
_CONTENT_TYPE = re.compile("[ -~]{0,255}")
_HEADER_NAME = re.compile("[!-<>-~]{1,127}")
_MAX_DESTINATION_LENGTH = 255
_MAX_ORDER_KEY_BYTES = 255
_MAX_BODY_BYTES = 1 << 20
_MAX_HEADER_BYTES = 1024
_SECOND = 1_000_000
_MIN_TTL = 60 * _SECOND
_MAX_TTL = 3600 * 86_400 * _SECOND
"""Ten years, as PostgreSQL compares intervals."""


class _HiddenBytes(bytes):
    """SQLAlchemy puts the repr of each value into its errors and its log."""

    def __repr__(self) -> str:
        return "<hidden>"


class _HiddenText(str):
    def __repr__(self) -> str:
        return "<hidden>"


def prepare_insert(destination: str, body: Body, options: OutboxOptions) -> Statement:
    """Return the statement that adds a message.

    This applies the rules of the table's trigger, whose own refusal would abort the caller's transaction.
    """
    check_names(options, OutboxOptions)
    order_key, content_type, priority = (
        _hide_text(name, options.get(name)) for name in ("order_key", "content_type", "priority")
    )
    delay, ttl = (_to_microseconds(name, options.get(name)) for name in ("delay", "ttl"))
    _check_order(order_key, priority)
    _check_times(delay, ttl)
    if content_type and not _CONTENT_TYPE.fullmatch(content_type):
        raise make_argument_error("content_type must have at most 255 printable ASCII characters")
    headers = _hide_text("headers", _encode_headers(options.get("headers")))
    values = (_check_destination(destination), _encode_body(body), order_key, content_type, priority, headers)
    return Statement(_INSERT, quote_schema(options.get("schema")), (*values, delay, ttl))


def add_task(insert: Statement, task: str) -> Statement:
    """Return the statement with the column task, which is 32 hexadecimal digits. Tables of version 1 lack that."""
    return Statement(_INSERT_TASK, insert.schema, (*insert.values, task))


def run_insert(db: object, insert: Statement) -> None:
    """Add the row in the transaction of a blocking driver."""
    driver: Driver = find_driver(db, "sealmq.postgres")
    transaction = driver.join_transaction(db)
    transaction.flush_changes()
    with explaining_errors(insert):
        transaction.insert_row(insert)


def _check_destination(destination: object) -> str:
    name = _check_text("destination", destination)
    if len(name) > _MAX_DESTINATION_LENGTH or not _DESTINATION.fullmatch(name):
        raise make_argument_error("destination must be the name of a mailbox, or a topic")
    return _HiddenText(name)


def _encode_body(body: Body) -> bytes:
    encoded = _encode_text("the body", body) if isinstance(body, str) else to_bytes(body)
    if len(encoded) > _MAX_BODY_BYTES:
        raise make_argument_error(f"the body has {len(encoded)} bytes, but the limit is {_MAX_BODY_BYTES}")
    return _HiddenBytes(encoded)


def _check_order(order_key: str | None, priority: str | None) -> None:
    if priority not in (None, *get_args(Priority)):
        raise make_argument_error(f"priority must be one of: {', '.join(get_args(Priority))}")
    if order_key is None:
        return
    if not 1 <= len(order_key.encode()) <= _MAX_ORDER_KEY_BYTES:
        raise make_argument_error(f"order_key must have 1 to {_MAX_ORDER_KEY_BYTES} bytes, or be None")
    if priority not in (None, "normal"):
        raise make_argument_error("a message cannot have both an order_key and a priority")


def _check_times(delay: int | None, ttl: int | None) -> None:
    if ttl is not None and not _MIN_TTL <= ttl <= _MAX_TTL:
        raise make_argument_error("ttl must be between 1 minute and 3600 days")
    if delay is not None and delay >= (ttl or _MAX_TTL):
        raise make_argument_error("delay must be shorter than ttl, and than 3600 days")


def _encode_text(name: str, text: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:  # That error has the whole text.
        raise make_argument_error(f"{name} is not valid Unicode") from None


def _check_text(name: str, text: object) -> str:
    """Return a plain str, also for the member of an enum."""
    if not isinstance(text, str):
        raise TypeError(f"{name} must be a str, not {type(text).__name__}")
    if "\0" in text:
        raise make_argument_error(f"{name} has a NUL character, which PostgreSQL cannot store")
    return _encode_text(name, text).decode()


def _hide_text(name: str, text: object) -> str | None:
    return None if text is None else _HiddenText(_check_text(name, text))


def _to_microseconds(name: str, duration: object) -> int | None:
    """Cap the result above the limit, because `round` fails if the product is infinite."""
    return None if duration is None else round(min(to_seconds(name, duration) * _SECOND, _MAX_TTL + 1))


def _encode_headers(given: Mapping[str, str] | None) -> str | None:
    if given is not None and not isinstance(given, Mapping):
        raise TypeError(f"headers must be a dict, not {type(given).__name__}")
    headers = {_check_text("a header", name): _check_text("a header", value) for name, value in (given or {}).items()}
    if not all(_HEADER_NAME.fullmatch(name) for name in headers):
        raise make_argument_error("a header's name must have 1 to 127 printable ASCII characters, without spaces and =")
    if (size := _count_bytes(headers)) > _MAX_HEADER_BYTES:
        raise make_argument_error(f"the headers have {size} bytes, but the limit is {_MAX_HEADER_BYTES}")
    if "traceparent" not in headers:
        _add_trace(headers, find_trace())
    return json.dumps(headers) if headers else None


def _add_trace(headers: dict[str, str], trace: Mapping[str, str]) -> None:
    """Add as much of a trace as there is room for. A state goes only with its own parent."""
    for name in ("traceparent", "tracestate"):
        if name not in trace or name in headers or _count_bytes({**headers, name: trace[name]}) > _MAX_HEADER_BYTES:
            return
        headers[name] = trace[name]


def _count_bytes(headers: Mapping[str, str]) -> int:
    """Return the size of the headers in a message, as the table's trigger counts it."""
    sizes = [(len(name), len(value.encode())) for name, value in headers.items()]
    return sum(name + value + (2 if value < 128 else 3) for name, value in sizes)


@contextmanager
def explaining_errors(insert: Statement) -> Iterator[None]:
    """Name the cause if the INSERT fails. Other errors, such as a lost connection, stay those of the driver."""
    try:
        yield
    except Exception as error:
        state = find_state(error)
        if state in ("23502", "23514"):  # The errors of NOT NULL and CHECK quote the row.
            raise make_argument_error(f"a constraint of the outbox has refused the message ({state})") from None
        if state == "0A000" and "COPY" in str(find_driver_error(error)):
            detail = "psycopg2 sends with COPY, which the database refuses, as it does under row-level security"
            raise make_config_error(detail, NO_COPY_HINT) from error
        if state.startswith("22"):  # The server's text can quote the value.
            raise make_argument_error(f"the database cannot store a value of the message (SQLSTATE {state})") from None
        if explained := explain_setup(error, "outbox", insert.schema):
            raise explained from error
        raise
