"""Finds the task that a message names, without letting the message import an arbitrary module.

A module is imported only if it belongs to an installed application, or if its source shows that it is there for tasks.
"""

from __future__ import annotations

import ast
import functools
import importlib
import os
import sys
from collections.abc import Iterator
from importlib.machinery import ModuleSpec
from typing import Any

from django.apps import apps
from django.tasks import Task

_MAX_PATH_LENGTH = 1000
_MAX_HOPS = 3
"""How many modules may lie between a task's name and django.tasks, for a moved task or a project's own decorator."""


def find_task(path: str) -> Task:
    """Return the task that has this dotted path, or had it before it was moved. Otherwise raise LookupError."""
    parts = path.split(".")
    if len(path) <= _MAX_PATH_LENGTH and all(part.isidentifier() and part != "__main__" for part in parts):
        for length in range(len(parts) - 1, 0, -1):  # A task can be in a class.
            module = ".".join(parts[:length])
            if module in sys.modules or _may_import(module, parts[length]):
                return _search_module(importlib.import_module(module), parts[length:], path)
    raise LookupError(f"the task {path!r} is neither in an installed application nor in a module that defines tasks")


def check_path(path: str) -> None:
    """Raise LookupError unless a worker would find the task, even if it has not imported its module."""
    module = find_task(path).func.__module__
    if not _may_import(module, path.removeprefix(f"{module}.").partition(".")[0]):
        raise LookupError(f"the source of {module} does not show that {path!r} is a task. Move it to an application")


def _search_module(module: object, names: list[str], path: str) -> Task:
    named = module
    for name in names:  # Unlike getattr, this runs no code of the module.
        named = vars(named).get(name) if named is module or issubclass(type(named), type) else None
    # isinstance would evaluate a lazy object.
    for value in (named, *vars(module).values()):
        if issubclass(type(value), Task) and (value is named or value.module_path == path):  # type: ignore[attr-defined]
            return value
    raise LookupError(f"the module of the task {path!r} has no such task")


@functools.lru_cache(maxsize=1024)
def _has_source_of_task(module: str, name: str) -> bool:
    return _leads_to_tasks(module, name, _MAX_HOPS)


def _may_import(module: str, name: str) -> bool:
    if apps.get_containing_app_config(module):
        return _find_spec(module) is not None
    return _has_source_of_task(module, name)


def _leads_to_tasks(module: str, name: str, hops: int) -> bool:
    """Report whether a module makes a task, or does nothing but pass on a name from a module that may be imported."""
    source = _Source(module)
    if any(_offers_decorator(origin, hops) for origin in source.list_decorator_origins()):
        return True
    if not hops or not source.only_binds_names():
        return False
    origin, _, former = source.trace_name(name).rpartition(".")
    return bool(origin) and (bool(apps.get_containing_app_config(origin)) or _leads_to_tasks(origin, former, hops - 1))


def _offers_decorator(path: str, hops: int) -> bool:
    """Report whether a dotted path is Django's decorator or class, or comes from a module that imports those."""
    if path.startswith(("django.tasks.", "django_tasks.")):
        return path.endswith((".task", ".Task"))
    module, _, name = path.rpartition(".")
    if not hops or not module or module.partition(".")[0] in (*sys.stdlib_module_names, "django"):
        return False
    source = _Source(module)
    if origin := source.trace_name(name):
        return _offers_decorator(origin, hops - 1)
    return any(_offers_decorator(origin, 0) for origin in source.list_origins_within(name))


class _Source:
    """The syntax of a module, which is read without running the module or its packages."""

    def __init__(self, module: str) -> None:
        self._tree = ast.Module([], [])
        self._origin_by_name: dict[str, str] = {}
        spec: Any = _find_spec(module)
        try:
            self._tree = ast.parse(spec.loader.get_source(module))
        except AttributeError, ImportError, SyntaxError, TypeError, ValueError:
            return
        for node in ast.walk(self._tree):
            self._note_import(node, spec.parent)
        for node in self._tree.body:
            if isinstance(node, ast.Assign) and (origin := self._trace_node(node.value)):
                self._origin_by_name |= {ast.unparse(target): origin for target in node.targets}

    def _note_import(self, node: ast.AST, package: str) -> None:
        if isinstance(node, ast.Import):
            for alias in node.names:
                root = alias.name.partition(".")[0]
                self._origin_by_name.setdefault(alias.asname or root, alias.name if alias.asname else root)
        elif isinstance(node, ast.ImportFrom):
            parents = package.rsplit(".", node.level - 1)[:1] if node.level else []
            for alias in node.names:
                origin = ".".join(filter(None, [*parents, node.module, alias.name]))
                self._origin_by_name.setdefault(alias.asname or alias.name, origin)

    def trace_name(self, name: str) -> str:
        """Return the dotted path from which a name was imported, or ""."""
        return self._origin_by_name.get(name, "")

    def _trace_node(self, node: ast.AST) -> str:
        if isinstance(node, ast.Attribute):
            return (owner := self._trace_node(node.value)) and f"{owner}.{node.attr}"
        return self.trace_name(node.id) if isinstance(node, ast.Name) else ""

    def list_decorator_origins(self) -> set[str]:
        """Return what it has imported and applies to a function, also in the form `name = task(function)`."""
        functions = [node for node in ast.walk(self._tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
        applied = [decorator for function in functions for decorator in function.decorator_list]
        applied += [node.value for node in self._tree.body if isinstance(node, ast.Assign)]
        return {origin for node in applied for origin in self._list_origins(node)}

    def list_origins_within(self, name: str) -> Iterator[str]:
        """Yield the imported names that the definition of a name uses."""
        for node in self._tree.body:
            if name in (getattr(node, "name", None), *map(ast.unparse, getattr(node, "targets", ()))):
                yield from self._list_origins(node)

    def _list_origins(self, node: ast.AST) -> Iterator[str]:
        return filter(None, map(self._trace_node, ast.walk(node)))

    def only_binds_names(self) -> bool:
        kinds = (ast.Import, ast.ImportFrom, ast.Assign, ast.Expr)
        has_call = any(isinstance(node, ast.Call) for node in ast.walk(self._tree))
        return not has_call and all(isinstance(node, kinds) for node in self._tree.body)


def _find_spec(module: str) -> ModuleSpec | None:
    """Unlike importlib's function, this imports none of the module's packages."""
    if spec := getattr(sys.modules.get(module), "__spec__", None):
        return spec  # type: ignore[no-any-return]
    package = module.rpartition(".")[0]
    parent = _find_spec(package) if package else None
    folders = parent.submodule_search_locations if parent else None
    if package and not folders:
        return None
    try:
        return next(filter(None, (finder.find_spec(module, folders) for finder in sys.meta_path)), None)
    except ModuleNotFoundError:  # A namespace package looks for its parent among the imported modules.
        found = [path for folder in folders or () if os.path.isdir(path := f"{folder}/{module.rpartition('.')[2]}")]
        spec = ModuleSpec(module, None, is_package=True)
        spec.submodule_search_locations = found
        return spec
