"""The worker of a Django project: its mailboxes, its handlers, and what surrounds each job."""

from __future__ import annotations

import json
import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from datetime import timedelta

from .._client import Client
from .._errors import NotFoundError, PermissionDeniedError, SealMQError
from .._message import Message
from .._scopes import Hook
from ._checks import import_function
from ._job_connections import JobConnections
from ._program import build_environment, read_output
from ._settings import list_backends, read_queues, read_settings

_log = logging.getLogger("sealmq")

_RETRY_SECONDS = 2


@dataclass(frozen=True)
class Source:
    """A mailbox of the worker."""

    mailbox: str
    handler: Callable[[Message], object]
    ttl: timedelta | None = None
    senders: frozenset[str] | None = None


def list_sources() -> list[Source]:
    handlers = read_settings().handlers
    sources = [Source(mailbox, import_function("HANDLERS", path)) for mailbox, path in handlers.items()]
    if backends := list_backends():
        from ._task_runner import TaskRunner  # It needs Django 6.0.

        # The name comes from the credentials, because a node could claim another owner for a mailbox.
        service = json.loads(read_output("--output=json", "id", "show", environment=build_environment()))["name"]
        for queues in map(read_queues, backends):
            runner = TaskRunner(queues, service)
            for mailbox in queues.mailbox_by_name.values():
                sources.append(Source(mailbox, runner.handle_message, queues.ttl, runner.senders))
    return sources


def prepare_mailbox(mq: Client, source: Source) -> None:
    """Create a mailbox that is missing, and wait out an outage. An existing one keeps the operator's settings."""
    while True:
        try:
            return _try_mailbox(mq, source)
        except SealMQError as error:
            if not error.retryable:
                raise
            _log.warning("the worker waits for the cluster: %s", error)
            time.sleep(_RETRY_SECONDS)


def _try_mailbox(mq: Client, source: Source) -> None:
    try:
        mq.show_mailbox(source.mailbox)
    except NotFoundError, PermissionDeniedError:  # A service may inspect only the mailboxes that it has.
        # The default has turns only from feature level 8, and the cluster's upgrade may be unfinished.
        mq.ensure_mailbox(source.mailbox, retry_order="turns", ttl=source.ttl)


@contextmanager
def surround_job(databases: JobConnections, message: Message) -> Iterator[None]:
    """Give a job its connections, inside the project's own hook."""
    around = read_settings().around
    with Hook(import_function("AROUND", around)(message)) if around else nullcontext(), databases.surround_job():
        yield
