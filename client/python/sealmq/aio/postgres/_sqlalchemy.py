"""The driver for SQLAlchemy's asyncio extension. Like that extension, it runs the blocking code in a greenlet."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

from sqlalchemy.ext.asyncio import AsyncConnection, AsyncEngine, AsyncSession, async_scoped_session, async_sessionmaker

from ...postgres import _sqlalchemy
from ...postgres._drivers import make_outside_error, make_type_error
from ...postgres._statements import Statement


class Transaction:
    def __init__(self, db: AsyncSession | AsyncConnection, blocking: _sqlalchemy.Transaction) -> None:
        self.db = db
        self._blocking = blocking

    async def flush_changes(self) -> None:
        await self.db.run_sync(lambda _: self._blocking.flush_changes())

    async def run_statement(self, statement: Statement) -> object:
        return await self.db.run_sync(lambda _: self._blocking.run_statement(statement))

    async def insert_row(self, insert: Statement) -> None:
        await self.db.run_sync(lambda _: self._blocking.insert_row(insert))


async def join_transaction(db: Any) -> Transaction:
    if isinstance(db, async_scoped_session):
        db = db()
    if not isinstance(db, AsyncSession | AsyncConnection):
        raise make_outside_error() if isinstance(db, AsyncEngine | async_sessionmaker) else make_type_error(db)
    return Transaction(db, await db.run_sync(_sqlalchemy.join_transaction))


@asynccontextmanager
async def begin_transaction(db: Any) -> AsyncIterator[Transaction]:
    async with AsyncExitStack() as stack:
        if isinstance(db, AsyncEngine):
            db = await stack.enter_async_context(db.connect())
        elif isinstance(db, async_sessionmaker):
            db = await stack.enter_async_context(db())
        elif isinstance(db, async_scoped_session):
            db = db()
        if not isinstance(db, AsyncSession | AsyncConnection):
            raise make_type_error(db)
        block = await db.run_sync(_sqlalchemy.begin_transaction)
        blocking = await db.run_sync(lambda _: block.__enter__())

        async def end_block(*raised: Any) -> None:
            await db.run_sync(lambda _: block.__exit__(*raised))

        stack.push_async_exit(end_block)
        yield Transaction(db, blocking)
