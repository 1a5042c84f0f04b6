"""The threads that keep the records true while a worker runs. Their failures stop no task."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

from django.db import Error

from .._client import Client
from .._clock import read_clock
from .._errors import SealMQError
from . import _pruning
from ._own_connections import OwnConnection, borrow_connection
from ._presence import presence
from ._settings import Queues, map_queues
from ._sql import explain_failure, run_sql
from ._visits import Visitor

if TYPE_CHECKING:
    from ._worker import Source

_log = logging.getLogger("sealmq")

_WARN_EVERY = 60.0
_RETRY_SECONDS = 1.0
_STOP_SECONDS = 2.0

_CLAIM_PRUNING = """UPDATE sealmq_queue SET pruned_at = now() WHERE mailbox = %(mailbox)s AND ttl IS NOT NULL
AND coalesce(now() - pruned_at NOT BETWEEN interval '-1 minute' AND interval '1 hour', true) RETURNING 1"""


@contextmanager
def running_chores(mq: Client, sources: Sequence[Source], grace: float) -> Iterator[None]:
    presence.grace = grace
    stop, queues_by_mailbox = threading.Event(), map_queues()
    mailboxes = [source.mailbox for source in sources]
    heart = _Chore("record its presence", partial(presence.keep_up, mailboxes), 0.1, stop)
    visits = [
        _Chore(f"visit {source.mailbox}", Visitor(mq, source.mailbox, source.senders).visit_if_due, 2.5, stop)
        for source in sources
    ]
    own_queues = {mailbox: queues for mailbox, queues in queues_by_mailbox.items() if mailbox in mailboxes}
    for chore in (heart, *visits, _Chore("prune", partial(_prune_queues, own_queues), 10, stop)):
        chore.start()
    try:
        yield
    finally:
        stop.set()
        deadline = read_clock() + _STOP_SECONDS
        for chore in (heart, *visits):  # The pruning can end anywhere.
            chore.join(max(deadline - read_clock(), 0))
        if not heart.is_alive():
            presence.leave()


class _Chore(threading.Thread):
    def __init__(self, verb: str, step: Callable[[], None], pause: float, stop: threading.Event) -> None:
        super().__init__(name="sealmq-chore", daemon=True)
        self._verb = verb
        self._step = step
        self._pause = pause
        self._stopping = stop
        self._quiet_until = 0.0

    def run(self) -> None:
        while not self._stopping.is_set():
            try:
                self._step()
            except Exception as error:
                self._report_error(error)
                self._stopping.wait(_RETRY_SECONDS)
            self._stopping.wait(self._pause)

    def _report_error(self, error: Exception) -> None:
        if self._stopping.is_set() or read_clock() < self._quiet_until:
            return
        self._quiet_until = read_clock() + _WARN_EVERY
        if isinstance(error, Error):
            _log.warning("the worker cannot %s, because of its database: %s", self._verb, explain_failure(error))
        elif isinstance(error, SealMQError):
            _log.warning("the worker cannot %s: %s", self._verb, error)
        else:
            _log.error("the worker cannot %s", self._verb, exc_info=error)


def _prune_queues(queues_by_mailbox: Mapping[str, Queues]) -> None:
    for mailbox, queues in queues_by_mailbox.items():
        with borrow_connection() as db:
            is_due = bool(run_sql(db, _CLAIM_PRUNING, mailbox=mailbox))
        if is_due:
            with closing(OwnConnection()) as own:  # The jobs must not wait for it.
                _prune_queue(own.db, mailbox, queues)


def _prune_queue(db: Any, mailbox: str, queues: Queues) -> None:
    run_sql(db, "DELETE FROM sealmq_worker WHERE alive_until < now() - interval '1 day'")
    age = _pruning.find_age(db, mailbox, queues)
    _pruning.clear_values(db)
    _pruning.prune_records(db, mailbox, age)
    _pruning.prune_keys(db, mailbox, age)
