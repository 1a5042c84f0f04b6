"""Sends messages in a PostgreSQL transaction, and applies each received message once.

    from sealmq import postgres

    def handle(message):
        postgres.handle_once(pool, message, lambda db: postgres.send(db, "invoices.>", message.body))

The calls use the tables of `sealmq outbox init`, and work with psycopg 3, SQLAlchemy 2 and Django. They import a driver
only when they get one of its objects. For asyncio, use `sealmq.aio.postgres`. docs/guides/outbox.md has the promise and
its conditions.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Unpack

from .._help import list_options
from .._models import Contents
from .._options import Body
from . import _inbox, _outbox
from ._drivers import Driver, find_driver
from ._inbox import InboxOptions
from ._outbox import OutboxOptions

__all__ = ["InboxOptions", "OutboxOptions", "handle_once", "send"]


@list_options
def send(db: object, destination: str, body: Body, **options: Unpack[OutboxOptions]) -> None:
    """Add a message for a mailbox or a topic to the outbox. It is sent if and only if the transaction commits.

    A session's pending changes are written first. The current trace continues. An invalid message is refused before
    any statement, so the transaction can go on. Roll back after any other error.

    Args:
        db: A connection of psycopg or Django, or a Session, scoped_session or Connection of SQLAlchemy.

    Raises:
        InvalidRequestError: The message is invalid, or `db` is in no transaction.
        ConfigError: The table or the grant is missing, or psycopg2 cannot use COPY.
    """
    _outbox.run_insert(db, _outbox.prepare_insert(destination, body, options))


@list_options
def handle_once(
    db: object, message: Contents, handler: Callable[[Any], object], **options: Unpack[InboxOptions]
) -> None:
    """Call `handler` in a transaction that also records the message in the inbox, unless it is recorded already.

    The transaction commits unless the handler raises an exception or nacks the message. Make this call in the handler
    of `work`, which then acknowledges the message after the commit. Give `work` a `time_limit`. The database then ends
    a transaction that has been idle for that limit and the grace period, as when its worker has lost its machine.

    Args:
        db: A connection of Django, a pool or Connection of psycopg, or an Engine, sessionmaker, scoped_session, Session
            or Connection of SQLAlchemy. A connection or a session must be in no transaction. Only in a test, a
            session may join one with `join_transaction_mode="create_savepoint"`.
        handler: Takes the connection or the session, and cannot commit it. It sends onward with `send`, and never with
            a client: a restore of the cluster can undo such a send, and the inbox would then skip the message.

    Raises:
        NeverAgain: The inbox has another body under the message's idempotency key; see `Message.inbox_tag`.
        NotNow: The database or its pool has failed before the handler began, or another transaction has recorded the
            message and has not ended within 100 ms. The logger `sealmq` gets the cause.
        InvalidRequestError: `db` is in a transaction, or the handler has left its transaction unable to commit.
        ConfigError: The table or the grant is missing.
    """
    job = _inbox.Job(message, handler, options)
    _inbox.refuse_async_handler(handler)
    driver: Driver = find_driver(db, __name__)
    with job.judging_end(), driver.begin_transaction(db) as transaction:
        if job.set_isolation:
            transaction.run_statement(job.set_isolation)
        if transaction.run_statement(job.prepare_claim()) == 0:
            comparison = job.prepare_comparison()
            _inbox.skip_duplicate(transaction.run_statement(comparison) if comparison else 0)
        transaction.run_statement(_inbox.FORBID_COMMIT)
        returned = job.call_handler(transaction.db)
        _inbox.refuse_unrun_work(returned)
        job.skip_returned_message()
        transaction.flush_changes()
        with _inbox.explaining_check():
            transaction.run_statement(_inbox.ALLOW_COMMIT)
