"""Sends with psycopg2, for the drivers of Django and SQLAlchemy.

psycopg2 puts values into the text of a statement, which PostgreSQL logs if it fails. It logs no data of a binary COPY.
"""

from __future__ import annotations

import io
import struct
from typing import Any

from psycopg2 import extensions

from .._errors import make_argument_error, make_config_error
from ._outbox import COLUMNS, NO_COPY_HINT
from ._statements import Statement

_SIGNATURE = b"PGCOPY\n\xff\r\n\0"
_JSONB_VERSION = b"\1"


def copy_row(cursor: Any, insert: Statement) -> None:
    """Add the row of an INSERT that `prepare_insert` has returned."""
    if extensions.get_wait_callback() is not None:
        raise make_config_error("psycopg2 sends with COPY, which it refuses with green threads", NO_COPY_HINT)
    data = _encode_row(insert.values, extensions.encodings[cursor.connection.encoding])
    columns = COLUMNS if len(insert.values) == len(COLUMNS.split()) else f"{COLUMNS}, task"
    statement = f"COPY {insert.schema}.outbox ({columns}) FROM STDIN (FORMAT binary)"
    cursor.copy_expert(statement, io.BytesIO(data), size=len(data))


def _encode_row(values: tuple[Any, ...], encoding: str) -> bytes:
    destination, body, order_key, content_type, priority, headers, delay, ttl, *task = values
    fields = [
        _encode_text(destination, encoding),
        body,
        *(_encode_text(text, encoding) for text in (order_key, content_type, priority)),
        None if headers is None else _JSONB_VERSION + headers.encode("ascii"),
        *(None if microseconds is None else struct.pack("!qii", microseconds, 0, 0) for microseconds in (delay, ttl)),
        *map(bytes.fromhex, task),
    ]
    parts = (struct.pack("!i", -1) if field is None else struct.pack("!i", len(field)) + field for field in fields)
    return b"".join([_SIGNATURE, struct.pack("!iih", 0, 0, len(fields)), *parts, struct.pack("!h", -1)])


def _encode_text(text: str | None, encoding: str) -> bytes | None:
    try:
        return None if text is None else text.encode(encoding)
    except UnicodeEncodeError:  # That error has the whole text. Only an ordering key can be more than ASCII.
        raise make_argument_error(f"order_key has a character that the connection's {encoding} lacks") from None
