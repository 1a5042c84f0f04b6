"""The rules of the sending call, for every driver."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import TypedDict

from .._errors import make_argument_error
from .._options import Body, Duration, Priority, check_names, to_bytes, to_seconds
from .._tracing import find_trace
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


# psycopg2 puts the values into the text, and an error quotes the line at fault. The table is therefore on its own line.
_INSERT = """INSERT INTO {schema}.outbox
    (destination, body, order_key, content_type, priority, headers, delay, ttl)
VALUES (?::text, ?::bytea, ?::text, ?::text, ?::text, ?::text::jsonb,
    ?::bigint * interval '1 microsecond', ?::bigint * interval '1 microsecond')"""

_MAX_HEADER_BYTES = 1024


class _HiddenBytes(bytes):
    """SQLAlchemy puts the repr of each value into its errors and its log."""

    def __repr__(self) -> str:
        return "<hidden>"


class _HiddenText(str):
    def __repr__(self) -> str:
        return "<hidden>"


def prepare_insert(destination: str, body: Body, options: OutboxOptions) -> Statement:
    """Return the statement that adds a message. The table's trigger checks the rest."""
    check_names(options, OutboxOptions)
    values = (
        _hide_text("destination", destination),
        _HiddenBytes(_encode_text("the body", body) if isinstance(body, str) else to_bytes(body)),
        *(_hide_text(name, options.get(name)) for name in ("order_key", "content_type", "priority")),
        _hide_text("headers", _encode_headers(options.get("headers"))),
        *(_to_microseconds(name, options.get(name)) for name in ("delay", "ttl")),
    )
    return Statement(_INSERT, quote_schema(options.get("schema")), values)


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
    return None if duration is None else round(to_seconds(name, duration) * 1_000_000)


def _encode_headers(given: Mapping[str, str] | None) -> str | None:
    if given is not None and not isinstance(given, Mapping):
        raise TypeError(f"headers must be a dict, not {type(given).__name__}")
    headers = {_check_text("a header", name): _check_text("a header", value) for name, value in (given or {}).items()}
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
def explaining_errors() -> Iterator[None]:
    """Name the cause if the INSERT fails. Other errors, such as a lost connection, stay those of the driver."""
    try:
        yield
    except Exception as error:
        state = find_state(error)
        if state == "23514":
            fault = re.search("invalid row for the SealMQ outbox: (.*)", str(find_driver_error(error)))
            cause = fault[1] if fault else "it violates a constraint"
            raise make_argument_error(f"the outbox has refused the message: {cause}") from None
        if state.startswith("22"):  # The server's text can quote the value.
            raise make_argument_error(f"the database cannot store a value of the message (SQLSTATE {state})") from None
        if explained := explain_setup(error, "outbox"):
            raise explained from error
        raise
