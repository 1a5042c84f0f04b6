"""The calls of `sealmq.postgres` for asyncio.

They check their arguments at once, and not when they are awaited. A blocking handler that has imported this module by
mistake therefore fails. Otherwise its message would be acknowledged, although nothing has run.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Unpack

from ..._help import list_options
from ..._models import Contents
from ..._options import Body
from ...postgres import InboxOptions, OutboxOptions, _inbox, _outbox
from ...postgres._drivers import AsyncDriver, find_driver
from ...postgres._statements import Statement

__all__ = ["handle_once", "send"]


@list_options
def send(db: object, destination: str, body: Body, **options: Unpack[OutboxOptions]) -> Coroutine[Any, Any, None]:
    """Await this like `sealmq.postgres.send`.

    Args:
        db: An AsyncConnection of psycopg, or an AsyncSession, async_scoped_session or AsyncConnection of SQLAlchemy.
    """
    return _insert_row(find_driver(db, __name__), db, _outbox.prepare_insert(destination, body, options))


async def _insert_row(driver: AsyncDriver, db: object, insert: Statement) -> None:
    transaction = await driver.join_transaction(db)
    await transaction.flush_changes()
    with _outbox.explaining_errors(insert):
        await transaction.insert_row(insert)


@list_options
def handle_once(
    db: object, message: Contents, handler: Callable[[Any], Awaitable[object]], **options: Unpack[InboxOptions]
) -> Coroutine[Any, Any, None]:
    """Await this like `sealmq.postgres.handle_once`. A cancellation rolls the transaction back.

    Args:
        db: An async pool or AsyncConnection of psycopg, or an AsyncEngine, async_sessionmaker, async_scoped_session,
            AsyncSession or AsyncConnection of SQLAlchemy. A connection or a session must be in no transaction.
        handler: An async function that takes the connection or the session.
    """
    return _run_job(find_driver(db, __name__), db, _inbox.Job(message, handler, options))


async def _run_job(driver: AsyncDriver, db: object, job: _inbox.Job) -> None:
    with job.judging_end():
        async with driver.begin_transaction(db) as transaction:
            if job.set_isolation:
                await transaction.run_statement(job.set_isolation)
            if await transaction.run_statement(job.prepare_claim()) == 0:
                comparison = job.prepare_comparison()
                _inbox.skip_duplicate(await transaction.run_statement(comparison) if comparison else 0)
            await transaction.run_statement(_inbox.FORBID_COMMIT)
            returned = await _await_handler(job.call_handler, transaction.db)
            _inbox.refuse_unrun_work(returned)
            job.skip_returned_message()
            await transaction.flush_changes()
            with _inbox.explaining_check():
                await transaction.run_statement(_inbox.ALLOW_COMMIT)


async def _await_handler(handler: Callable[[Any], object], db: object) -> object:
    returned = handler(db)
    if not inspect.isawaitable(returned):
        raise TypeError("the handler is not async: use sealmq.postgres for a blocking one")
    return await returned
