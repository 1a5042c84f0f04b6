"""Django's system check of the settings. It needs no credentials, no cluster and no connection to the database."""

from __future__ import annotations

import inspect
from collections import Counter
from collections.abc import Callable
from typing import Any

import django
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.db import connections
from django.utils.module_loading import import_string

from ._settings import Settings, check_mailbox, list_backends, read_queues, read_settings


def check_settings(**_: Any) -> list[Any]:
    try:
        chosen = read_settings()
    except ImproperlyConfigured as error:
        return [checks.Error(str(error), id="sealmq.E001")]
    errors = []
    for number, check in enumerate((_check_database, _check_mailboxes, _check_functions), 2):
        try:
            check(chosen)
        except ImproperlyConfigured as error:
            errors.append(checks.Error(str(error), id=f"sealmq.E{number:03}"))
    return errors


def _check_database(chosen: Settings) -> None:
    connection = connections[chosen.database]
    if connection.vendor != "postgresql":
        if not list_backends():  # A project's tests may run on SQLite, with one of Django's own backends.
            return
        raise ImproperlyConfigured(
            f"SealMQ needs PostgreSQL, and the database {chosen.database!r} has the engine "
            f"{connection.settings_dict['ENGINE']}. SEALMQ['DATABASE'] can name another"
        )
    if not connection.settings_dict["AUTOCOMMIT"]:
        raise ImproperlyConfigured(f"SealMQ needs AUTOCOMMIT for the database {chosen.database!r}")


def _check_mailboxes(chosen: Settings) -> None:
    backends = list_backends()
    if backends and django.VERSION < (6, 0):
        raise ImproperlyConfigured("the backend for TASKS needs Django 6.0. SEALMQ['HANDLERS'] works without it")
    for mailbox in chosen.handlers:
        check_mailbox(mailbox, "a key of SEALMQ['HANDLERS']")
    uses = Counter(list(chosen.handlers))
    for backend in backends:
        uses.update(read_queues(backend).mailbox_by_name.values())
    for mailbox, count in uses.items():
        if count > 1:
            raise ImproperlyConfigured(f"the mailbox {mailbox} has more than one queue or handler")


def _check_functions(chosen: Settings) -> None:
    for path in chosen.handlers.values():
        if inspect.iscoroutinefunction(import_function("HANDLERS", path)):
            raise ImproperlyConfigured(f"the handler {path} is async. Wrap it in asgiref's async_to_sync")
    if chosen.around:
        import_function("AROUND", chosen.around)


def import_function(setting: str, path: object) -> Callable[..., Any]:
    try:
        function: object = import_string(path) if isinstance(path, str) else None
    except ImportError as error:
        raise ImproperlyConfigured(f"SEALMQ[{setting!r}] names {path}, which cannot be imported: {error}") from error
    if not callable(function):
        raise ImproperlyConfigured(f"SEALMQ[{setting!r}] must have the dotted path of a function, and not {path!r}")
    return function
