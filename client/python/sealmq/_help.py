"""Completes the docstrings for help(), which shows neither the keys of `**options` nor those of another class."""

from __future__ import annotations

import inspect
import re
import sys
from collections.abc import Callable
from typing import Any

from . import _options

_ENTRY = re.compile(r"^    (\w+):.*(?:\n        .*)*", re.MULTILINE)


def list_options[C: Callable[..., object]](subject: C) -> C:
    """Append its options to the docstring of a function, or to those of a class's methods."""
    for function in filter(inspect.isfunction, vars(subject).values() if inspect.isclass(subject) else [subject]):
        for annotation in function.__annotations__.values():
            if found := re.fullmatch(r"Unpack\[(\w+)\]", annotation):
                entries = _describe_keys(getattr(sys.modules[function.__module__], found[1]))
                function.__doc__ = f"{inspect.cleandoc(function.__doc__ or '')}\n\nOptions:\n{entries}".lstrip()
    return subject


def describe_like[C: Callable[..., object]](model: type) -> Callable[[C], C]:
    """Give the methods of an asyncio class that have no docstring that of the blocking one."""

    def describe(subject: C) -> C:
        for name, function in vars(subject).items():
            if inspect.isfunction(function) and function.__doc__:
                list_options(function)
            elif inspect.isfunction(function) and name in vars(model):
                function.__doc__ = vars(model)[name].__doc__
        return subject

    return describe


def _describe_keys(options: Any) -> str:
    """Return the entries of a TypedDict's keys. The class that first declares a key has its entry."""
    entries = {**_SHARED_ENTRIES, **_read_entries(options)}
    return "\n".join(entries[name] for name in options.__annotations__ if name in entries)


def _read_entries(options: type) -> dict[str, str]:
    return {found[1]: found[0] for found in _ENTRY.finditer(inspect.cleandoc(options.__doc__ or ""))}


_SHARED_ENTRIES = {
    name: entry
    for options in (_options.ReplyOptions, _options.MessageOptions, _options.SendOptions, _options.ReceiveOptions)
    for name, entry in _read_entries(options).items()
}

# These two are declared beside the options, which this module reads.
list_options(_options.Handler)
list_options(_options.Outgoing)
