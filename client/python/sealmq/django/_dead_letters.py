"""Brings the records of a queue into line with its dead letters, and carries out the retries that people ask for."""

from __future__ import annotations

import logging
from collections.abc import Collection
from datetime import datetime
from itertools import batched

from .._client import Client
from .._errors import NeverAgain
from .._models import StoredMessage
from . import _records, errors
from ._frames import make_printable
from ._own_connections import borrow_connection
from ._sql import run_sql
from ._task_message import decode_call

_log = logging.getLogger("sealmq")

_BATCH_LETTERS = 100

# A record that has changed since the listing may belong to a letter that was requeued.
_MARK_DEAD = f"""UPDATE sealmq_task SET state = 'dead', {_records.ADD_ERROR}, finished_at = now(), changed_at = now()
WHERE {_records.choose_unlocked("state IN ('ready', 'lost') AND NOT wants_retry AND changed_at < %(listed_at)s")}
RETURNING path"""

_READ_WISH = "SELECT wants_retry FROM sealmq_task WHERE id = %(id)s::uuid"

_END_RETRY = f"""UPDATE sealmq_task SET wants_retry = false, changed_at = now()
WHERE {_records.choose_unlocked("wants_retry")}"""

_LIST_RETRIES = """SELECT replace(id::text, '-', '') FROM sealmq_task
WHERE wants_retry AND mailbox = %(mailbox)s"""

_GIVE_UP_RETRY = f"""UPDATE sealmq_task SET state = 'lost', {_records.ADD_ERROR}, wants_retry = false,
    finished_at = now(), changed_at = now() WHERE {_records.choose_unlocked("wants_retry")} RETURNING path"""


def list_retries(mailbox: str) -> list[str]:
    with borrow_connection() as db:
        return [row[0] for row in run_sql(db, _LIST_RETRIES, mailbox=mailbox)]


def settle_dead_letters(mq: Client, mailbox: str, senders: Collection[str], listed_at: datetime) -> bool:
    """Report whether all records agree with their letters. Otherwise, call this again soon."""
    retries, are_settled = set(list_retries(mailbox)), True
    for letters in batched(mq.dead_letters(mailbox), _BATCH_LETTERS, strict=False):
        judged = [(letter.seq, *_judge_letter(letter, senders, listed_at)) for letter in letters]
        mq.discard_dead(mailbox, [seq for seq, _, verdict in judged if verdict == "discard"])
        mq.requeue(mailbox, [seq for seq, _, verdict in judged if verdict == "requeue"])
        are_settled &= all(verdict != "wait" for _, _, verdict in judged)
        for record_id in (record_id for _, record_id, verdict in judged if verdict == "requeue"):
            retries.discard(record_id)
            with borrow_connection() as db:
                run_sql(db, _END_RETRY, id=record_id)
    for record_id in retries:
        _retry_without_letter(record_id)
    return are_settled


def _judge_letter(letter: StoredMessage, senders: Collection[str], listed_at: datetime) -> tuple[str, str]:
    """Return the id of the letter's record, and one of discard, requeue, wait and keep."""
    message = letter.message
    if message is None or message.sender not in senders:
        return "", "keep"
    try:
        call = decode_call(message)
    except NeverAgain:
        return "", "keep"
    with borrow_connection() as db:
        record_id, state = _records.adopt_call(db, call, message)
        # Without a database's name, the letter can be other work under the key of a successful task.
        if state == "cancelled" or (state == "successful" and call.database):
            return record_id, "discard"
        if state in ("successful", "dead", "undone"):
            return record_id, "keep"
        if run_sql(db, _READ_WISH, id=record_id) == [(True,)]:
            return record_id, "requeue"
        reason = make_printable(letter.dead_reason or "unknown")
        error = _records.encode_fate(errors.DeadLetter, detail=f"Its reason is: {reason}")
        for (path,) in run_sql(db, _MARK_DEAD, id=record_id, error=error, listed_at=listed_at):
            _log.error("the task %s (%s) is a dead letter, with the reason %s", record_id, path, reason)
            return record_id, "keep"
    return record_id, "wait"


def _retry_without_letter(record_id: str) -> None:
    with borrow_connection() as db:
        if _records.resend_task(db, record_id) is None:
            error = _records.encode_fate(errors.MessageLost, detail="The outbox keeps no row that a retry could send.")
            for (path,) in run_sql(db, _GIVE_UP_RETRY, id=record_id, error=error):
                _log.error("the task %s (%s) cannot be retried, because no copy of it is left", record_id, path)
