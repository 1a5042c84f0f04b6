"""Logs the sends that SQLAlchemy rolls back unasked.

After a commit, SQLAlchemy silently begins another transaction for a send, and rolls that back when it closes the
session or the connection. The send cannot be refused, because it may as well be the first statement of a transaction.
"""

from __future__ import annotations

import logging
import weakref
from typing import Any

from sqlalchemy import Connection, Pool, PoolResetState, Transaction, event
from sqlalchemy.orm import Session, SessionTransaction

_log = logging.getLogger("sealmq")

_HAS_SENDS = "sealmq.has_sends"
"""The key in the `info` of a connection whose latest transaction has sends."""

_reports: weakref.WeakKeyDictionary[SessionTransaction, tuple[weakref.finalize[..., Any], weakref.ref[Transaction]]]
_reports = weakref.WeakKeyDictionary()
"""For each transaction or savepoint with sends, the report of their loss, and the connection's own transaction.

A report also runs if the session is dropped, or if the program exits, without a close.
"""


def watch_send(db: Session | Connection, connection: Connection) -> None:
    if isinstance(db, Connection):
        if _HAS_SENDS not in db.info:
            db.info[_HAS_SENDS] = True
            event.listen(db, "begin", _forget_sends)
    elif (transaction := _find_innermost(db)) and (holder := _find_holder(connection)):
        _watch_transaction(transaction, weakref.ref(holder))


def _report_loss(kind: str) -> None:
    _log.error(
        "a %s of SQLAlchemy was closed without a commit or a rollback, so its latest messages were not sent. "
        "Call send before the commit, and not after it",
        kind,
    )


def _find_innermost(session: Session) -> SessionTransaction | None:
    return session.get_nested_transaction() or session.get_transaction()


def _find_holder(connection: Connection) -> Transaction | None:
    return connection.get_nested_transaction() or connection.get_transaction()


def _watch_transaction(transaction: SessionTransaction, holder: weakref.ref[Transaction]) -> None:
    if transaction not in _reports:
        _reports[transaction] = weakref.finalize(transaction, _report_loss, "session"), holder


def _note_commit(session: Session) -> None:
    if not session.in_nested_transaction():  # The release of a savepoint decides nothing.
        _note_decision(session)


def _note_decision(session: Session) -> None:
    transaction = _find_innermost(session)
    if transaction and (watched := _reports.pop(transaction, None)):
        watched[0].detach()


def _note_end(session: Session, transaction: SessionTransaction) -> None:
    if not (watched := _reports.pop(transaction, None)):
        return
    report, holder = watched
    if outer := _find_innermost(session):
        _watch_transaction(outer, holder)
    elif not ((held := holder()) and held.is_active):  # Otherwise the session had joined a transaction that goes on.
        report()
    report.detach()


def _forget_sends(connection: Connection) -> None:
    connection.info.pop(_HAS_SENDS, None)


def _note_return(_: object, entry: Any, state: PoolResetState) -> None:
    """`transaction_was_reset` means that the close of a connection has ended its transaction."""
    if entry is not None and entry.info.pop(_HAS_SENDS, False) and state.transaction_was_reset:
        _report_loss("connection")


event.listen(Session, "after_commit", _note_commit)
event.listen(Session, "after_rollback", _note_decision)
event.listen(Session, "after_transaction_end", _note_end)
event.listen(Pool, "reset", _note_return)
