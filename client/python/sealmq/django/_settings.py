"""Reads and checks the setting SEALMQ, and the entries of TASKS that name this backend."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import CommandError
from django.utils.module_loading import import_string

BACKEND = "sealmq.django.tasks.Backend"

_DEFAULT_QUEUE = "default"
_MAILBOX = re.compile(r"([a-z0-9][a-z0-9_-]*\.)*[a-z0-9][a-z0-9_-]*")
_MAX_MAILBOX_LENGTH = 255
_MIN_TTL, _DEFAULT_TTL = timedelta(minutes=1), timedelta(days=14)
_MIN_KEEP, _MAX_KEEP = timedelta(days=63), timedelta(days=36_500)
_SECONDS_BY_UNIT = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}

_TYPE_BY_SETTING: dict[str, tuple[type, ...]] = {
    "AROUND": (str,),
    "CREDENTIALS": (str, os.PathLike),
    "DATABASE": (str,),
    "HANDLERS": (dict,),
    "RELAY_DATABASE": (dict,),
    "SCHEMA": (str,),
    "TRACING": (bool,),
}
_TYPE_BY_OPTION: dict[str, tuple[type, ...]] = {
    "KEEP": (timedelta,),
    "PREFIX": (str,),
    "RECORDS": (bool,),
    "RETURN_VALUES": (bool,),
    "SENDERS": (list, tuple, set),
    "TTL": (timedelta,),
}


@dataclass(frozen=True, repr=False)
class Settings:
    around: str | None
    credentials: str | os.PathLike[str] | None
    database: str
    handlers: Mapping[str, str]
    relay_database: Mapping[str, Any]
    schema: str
    tracing: bool


@dataclass(frozen=True)
class Queues:
    """The queues of one backend."""

    backend: str
    mailbox_by_name: Mapping[str, str]
    senders: frozenset[str]
    ttl: timedelta
    keep: timedelta
    has_records: bool
    """Whether `enqueue` adds a record. A worker always keeps them."""
    has_return_values: bool
    takes_any_name: bool
    """Whether QUEUES is empty. No worker could know all names, so the queues then share the default one's mailbox."""

    def find_mailbox(self, name: str) -> str:
        return self.mailbox_by_name[_DEFAULT_QUEUE if self.takes_any_name else name]

    def find_name(self, mailbox: str, stated: str | None) -> str:
        """Return the queue of a task in this mailbox, whose message or record may state one."""
        if self.takes_any_name and stated is not None:
            return stated
        return next(name for name, known in self.mailbox_by_name.items() if known == mailbox)


def read_settings() -> Settings:
    given = _check_types("SEALMQ", getattr(settings, "SEALMQ", {}), _TYPE_BY_SETTING)
    database = given.get("DATABASE", "default")
    if database not in settings.DATABASES:
        raise ImproperlyConfigured(f"SealMQ is to use the database {database!r}, which DATABASES does not have")
    if "BEGIN SEALMQ" in str(given.get("CREDENTIALS")):
        raise ImproperlyConfigured("SEALMQ['CREDENTIALS'] must be a path. Put the file's text into $SEALMQ_CREDENTIALS")
    return Settings(
        around=given.get("AROUND"),
        credentials=given.get("CREDENTIALS"),
        database=database,
        handlers=given.get("HANDLERS", {}),
        relay_database=given.get("RELAY_DATABASE", {}),
        schema=given.get("SCHEMA", "sealmq"),
        tracing=given.get("TRACING", False),
    )


def list_backends() -> list[str]:
    """Return the aliases of the task backends that are SealMQ's."""
    return [alias for alias, entry in getattr(settings, "TASKS", {}).items() if _is_backend(entry.get("BACKEND", ""))]


def _is_backend(path: str) -> bool:
    """Report whether a path names the backend or a subclass. Django 5.2 cannot import either."""
    try:
        kinds = getattr(import_string(path), "__mro__", ())
    except ImportError:
        return path == BACKEND
    return any(f"{kind.__module__}.{kind.__name__}" == BACKEND for kind in kinds)


def read_queues(backend: str) -> Queues:
    entry, place = settings.TASKS[backend], f"TASKS[{backend!r}]"
    options = _check_types(f"{place}['OPTIONS']", entry.get("OPTIONS", {}), _TYPE_BY_OPTION)
    if "PREFIX" not in options:
        raise ImproperlyConfigured(f"{place}['OPTIONS'] needs PREFIX, the start of its mailboxes' names, like 'shop.'")
    names = entry.get("QUEUES", [_DEFAULT_QUEUE])
    if names is None or isinstance(names, str):
        raise ImproperlyConfigured(f"{place}['QUEUES'] must be a list of names")
    ttl = options.get("TTL", _DEFAULT_TTL)
    if ttl < _MIN_TTL:
        raise ImproperlyConfigured(f"{place}['OPTIONS']['TTL'] must be at least a minute")
    keep = options.get("KEEP", _MIN_KEEP)
    if not _MIN_KEEP <= keep <= _MAX_KEEP:
        raise ImproperlyConfigured(f"{place}['OPTIONS']['KEEP'] must be {_MIN_KEEP.days} to {_MAX_KEEP.days} days")
    has_records, has_return_values = options.get("RECORDS", True), options.get("RETURN_VALUES", False)
    if has_return_values and not has_records:
        raise ImproperlyConfigured(f"{place}['OPTIONS'] cannot have RETURN_VALUES without RECORDS")
    mailboxes = {name: f"{options['PREFIX']}{name}" for name in names or [_DEFAULT_QUEUE]}
    for name, mailbox in mailboxes.items():
        check_mailbox(mailbox, f"the queue {name!r} of {place}")
    senders = frozenset(options.get("SENDERS", ()))
    return Queues(backend, mailboxes, senders, ttl, keep, has_records, has_return_values, takes_any_name=not names)


def map_queues() -> dict[str, Queues]:
    """Return the backend of each mailbox that is a queue."""
    backends = map(read_queues, list_backends())
    return {mailbox: queues for queues in backends for mailbox in queues.mailbox_by_name.values()}


def choose_mailboxes(names: Collection[str]) -> list[str]:
    """Return the mailboxes for a command's names of queues and mailboxes, or raise CommandError."""
    names_by_mailbox, hint = {mailbox: {mailbox} for mailbox in read_settings().handlers}, ""
    for mailbox, queues in map_queues().items():
        if queues.takes_any_name:
            names_by_mailbox[mailbox] = {mailbox}
            hint = f". With an empty QUEUES, all queues share the mailbox {mailbox}. List them to keep them apart"
        else:
            names_by_mailbox[mailbox] = {mailbox, queues.find_name(mailbox, None)}
    if unknown := sorted(set(names).difference(*names_by_mailbox.values())):
        raise CommandError(f"the settings have no queue and no handler for {unknown[0]!r}{hint}")
    return [mailbox for mailbox, known in names_by_mailbox.items() if not names or known.intersection(names)]


def parse_duration(text: str) -> timedelta:
    """Read a mailbox's setting, such as 1d12h."""
    parts = re.findall(r"([\d.]+)(ms|[smhd])", text)
    return timedelta(seconds=sum(float(count) * _SECONDS_BY_UNIT[unit] for count, unit in parts))


def check_mailbox(name: object, owner: str) -> None:
    if not (isinstance(name, str) and _MAILBOX.fullmatch(name) and len(name) <= _MAX_MAILBOX_LENGTH):
        raise ImproperlyConfigured(
            f"{owner} would be the mailbox {name!r}. A mailbox's name has at most {_MAX_MAILBOX_LENGTH} characters, "
            "in words of a-z, 0-9, _ and - with dots between them. Each word begins with a letter or a digit"
        )


def _check_types(place: str, given: object, types: Mapping[str, tuple[type, ...]]) -> dict[str, Any]:
    """Return the entries that are not None. An error never has a value, which might be a password."""
    if not isinstance(given, Mapping):
        raise ImproperlyConfigured(f"{place} must be a dict")
    for name, value in given.items():
        if name not in types:
            raise ImproperlyConfigured(f"{place} has the unknown key {name!r}. The keys are {', '.join(types)}")
        if value is not None and not isinstance(value, types[name]):
            raise ImproperlyConfigured(f"{place}[{name!r}] must be a {types[name][0].__name__}")
    return {name: value for name, value in given.items() if value is not None}
