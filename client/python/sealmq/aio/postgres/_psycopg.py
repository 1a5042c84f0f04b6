"""The driver for the async connections and pools of psycopg 3. It follows `sealmq.postgres._psycopg`."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import psycopg
from psycopg.rows import tuple_row

from ...postgres._drivers import make_outside_error, make_type_error
from ...postgres._psycopg import guarding_connection, is_pool, refuse_autocommit, refusing_rollback
from ...postgres._statements import Statement


class Transaction:
    def __init__(self, db: psycopg.AsyncConnection[Any]) -> None:
        self.db = db

    async def flush_changes(self) -> None:
        """psycopg keeps no changes back."""

    async def run_statement(self, statement: Statement) -> object:
        async with psycopg.AsyncCursor(self.db, row_factory=tuple_row) as cursor:
            await cursor.execute(statement.format_with_percents(), statement.values, prepare=False)
            await _await_pipeline(self.db)
            return (await cursor.fetchall())[0][0] if cursor.description else None

    async def insert_row(self, insert: Statement) -> None:
        await self.run_statement(insert)


async def _await_pipeline(db: psycopg.AsyncConnection[Any]) -> None:
    if db.pgconn.pipeline_status:
        async with db.pipeline():
            pass


async def join_transaction(db: Any) -> Transaction:
    if not isinstance(db, psycopg.AsyncConnection):
        raise make_outside_error() if is_pool(db) else make_type_error(db)
    await _await_pipeline(db)
    refuse_autocommit(db)
    return Transaction(db)


@asynccontextmanager
async def begin_transaction(db: Any) -> AsyncIterator[Transaction]:
    if is_pool(db):
        async with db.connection() as connection, begin_transaction(connection) as transaction:
            yield transaction
    elif isinstance(db, psycopg.AsyncConnection):
        with guarding_connection(db) as note_begin:
            async with db.transaction():
                note_begin()
                with refusing_rollback():
                    yield Transaction(db)
    else:
        raise make_type_error(db)
