"""Describes an exception by its class and its frames. Its text stays out, because that often quotes arguments."""

from __future__ import annotations

import logging
import traceback
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from django.conf import settings

from .errors import DeadLetter

_HEADING = "Traceback (most recent call last):\n"
_MAX_FRAMES = 50
_MAX_EXCEPTIONS = 10
_MAX_LENGTH = 20_000


def describe_error(error: BaseException) -> dict[str, str]:
    """Return the fields of Django's TaskError."""
    return {"exception_class_path": _name_class(type(error)), "traceback": _format_frames(error)}


def describe_fate(kind: type[Exception], stack: str = "", detail: str = "") -> dict[str, str]:
    """Like `describe_error`, for a class of `errors` that nobody has raised."""
    path = _name_class(kind)
    text = f"{_HEADING if stack else ''}{stack}{path}: {kind.__doc__} {detail}".rstrip()
    return {"exception_class_path": path, "traceback": _fit_text(text + "\n")}


def name_last_error(stored: Sequence[Mapping[str, str]]) -> str:
    """Return the class of a record's last error. DeadLetter alone would hide the time limit or the crash before it."""
    paths = [error["exception_class_path"] for error in stored[-2:]]
    return " after ".join(reversed(paths)) if paths[-1:] == [_name_class(DeadLetter)] else "".join(paths[-1:])


def make_printable(text: str) -> str:
    """Escape what PostgreSQL would refuse, or a terminal would obey."""
    return "".join(letter if letter.isprintable() else ascii(letter)[1:-1] for letter in text)


def _name_class(kind: type) -> str:
    return make_printable(f"{kind.__module__}.{kind.__qualname__}")


def _format_frames(error: BaseException) -> str:
    parts = []
    for link, member in _list_related(error):
        frames = "".join(traceback.format_tb(member.__traceback__, -_MAX_FRAMES))
        name = _name_class(type(member)).removeprefix("builtins.")
        parts.append(f"{_HEADING if frames else ''}{frames}{name}\n{link}")
    return _fit_text("".join(reversed(parts)))


def _list_related(error: BaseException) -> Iterator[tuple[str, BaseException]]:
    """Yield an exception, its causes and the members of its groups, each with the words that lead on from it."""
    waiting, seen = [("", error)], set[int]()
    while waiting and len(seen) < _MAX_EXCEPTIONS:
        link, member = waiting.pop(0)
        if id(member) in seen:
            continue
        seen.add(id(member))
        yield link, member
        if isinstance(member, BaseExceptionGroup):
            waiting += [("\nThat is a part of a group below.\n\n", part) for part in member.exceptions]
        if member.__cause__:
            waiting.append(("\nThat was the cause of an exception below.\n\n", member.__cause__))
        elif member.__context__ and not member.__suppress_context__:
            waiting.append(("\nAn exception below occurred while that was handled.\n\n", member.__context__))


def _fit_text(text: str) -> str:
    return "\n".join(make_printable(line) for line in text[-_MAX_LENGTH:].split("\n"))


class _FramesFormatter(logging.Formatter):
    def formatException(self, ei: Any) -> str:
        return _format_frames(ei[1]).rstrip() if ei[1] else ""


def ensure_log_handler() -> None:
    """Write each failure to standard error, unless LOGGING takes it. Only with DEBUG does it have its text."""
    log = logging.getLogger("sealmq")
    if not log.hasHandlers():
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter() if settings.DEBUG else _FramesFormatter())
        log.addHandler(handler)
