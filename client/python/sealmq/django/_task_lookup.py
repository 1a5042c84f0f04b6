"""Finds the task that a message names."""

from __future__ import annotations

import importlib

from django.apps import apps
from django.tasks import Task


def find_task(path: str) -> Task:
    """Return the task of a function's dotted path. It imports only a module of an installed application."""
    module = path.rpartition(".")[0]
    is_plain = all(part.isidentifier() and part != "__main__" for part in path.split("."))
    if not is_plain or apps.get_containing_app_config(module) is None:
        raise LookupError(f"the task {path!r} is not in an installed application")
    for value in list(vars(importlib.import_module(module)).values()):
        # isinstance would evaluate a lazy object.
        if issubclass(type(value), Task) and value.module_path == path:
            return value
    raise LookupError(f"the task {path!r} is not at the top level of its module")
