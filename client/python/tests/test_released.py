"""The package keeps the names and parameters that it was released with.

Each line describes one thing that a program can rely on, so that an addition never changes an existing line.
"make promises" writes the lines to released.txt whose names the manual shows.
"""

import ast
import importlib
import inspect
import os
import re
import sys
import textwrap
import typing
from collections.abc import Callable, Iterator
from pathlib import Path

PROMISES = Path(__file__).with_name("released.txt")
MODULES = ["sealmq", "sealmq.aio", "sealmq.aio.postgres", "sealmq.postgres", "sealmq.testing"]
# This is read on import, because each test runs without the variables of SealMQ.
IS_RELEASE = bool(os.environ.get("SEALMQ_RELEASE"))


def test_the_released_names_and_parameters_stay() -> None:
    present = set(list_package())
    promised = set(PROMISES.read_text().splitlines())
    missing = sorted(promised - present)
    assert not missing, "\n".join(["released, and gone or changed:", *missing])
    if IS_RELEASE:
        PROMISES.write_text("".join(f"{line}\n" for line in sorted(promised.union(select_shown(present)))))
    else:
        assert promised


def select_shown(lines: set[str]) -> Iterator[str]:
    """Yield the lines whose class, function or attribute is in the code of the manual, apart from its internals."""
    root = Path(__file__).parents[3]
    pages = [root / "README.md", *(page for page in root.glob("docs/*/*.md") if page.parent.name != "internals")]
    code = (part for page in pages for part in re.findall("(?s)```.*?```|`[^`]+`", page.read_text("utf-8")))
    shown = set(re.findall(r"\w+", " ".join(code)))
    for line in lines:
        path = line.removeprefix("the pytest fixture ").partition(" ")[0]
        if re.sub(r"\.__\w+__$", "", path).rpartition(".")[2] in shown:
            yield line


def list_package() -> Iterator[str]:
    for module in map(importlib.import_module, MODULES):
        for name in module.__all__:
            path, value = f"{module.__name__}.{name}", getattr(module, name)
            yield path
            if typing.is_typeddict(value):
                yield from list_keys(f"{path} has the key", value)
            elif inspect.isclass(value):
                yield from list_class(path, value)
            elif inspect.isfunction(value):
                yield from list_function(path, value)
    plugin = importlib.import_module("sealmq._pytest_plugin")
    yield from (f"the pytest fixture {name}" for name in vars(plugin) if name.startswith("sealmq_"))


def list_keys(prefix: str, options: typing.Any) -> Iterator[str]:
    """Describe the keys of a TypedDict, and the words that each of them takes."""
    for name, hint in typing.get_type_hints(options).items():
        yield f"{prefix} {name}"
        if name in options.__optional_keys__:
            yield f"{prefix} {name}, which is optional"
        yield from (f"{prefix} {name}, which can be {word!r}" for word in list_words(hint))


def list_words(hint: object) -> Iterator[object]:
    for argument in typing.get_args(hint):
        yield from [argument] if typing.get_origin(hint) is typing.Literal else list_words(argument)


def list_class(path: str, cls: type) -> Iterator[str]:
    own = [base for base in cls.__mro__ if base.__module__.startswith("sealmq")]
    for base in cls.__mro__[1:-1]:
        if base not in own or base.__name__ in sys.modules["sealmq"].__all__:
            yield f"{path} is a subclass of {base.__name__}"
    for base in own:
        yield from (f"{path}.{name} is an attribute" for name in list_attributes(base) if not name.startswith("_"))
    for name in {name for base in own for name in vars(base)}:
        member = inspect.getattr_static(cls, name)
        if isinstance(member, property) and not name.startswith("_"):
            yield f"{path}.{name} is an attribute"
        elif inspect.isroutine(member) and is_public_method(cls, name):
            yield from list_function(f"{path}.{name}", getattr(cls, name))


def list_attributes(cls: type) -> Iterator[str]:
    """Name the attributes that a class declares, and those that its methods assign."""
    yield from vars(cls).get("__annotations__", {})
    for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(cls)))):
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self":
            yield node.attr


def is_public_method(cls: type, name: str) -> bool:
    if name == "__init__":  # Only the package creates messages, from its own documents.
        return "document" not in inspect.signature(cls).parameters
    return not name.startswith("_") or re.fullmatch("__a?(enter|exit|iter|next)__", name) is not None


def list_function(path: str, function: Callable[..., object]) -> Iterator[str]:
    yield f"{path} is {name_kind(function)}"
    parameters = [p for p in inspect.signature(function).parameters.values() if p.name != "self"]
    # One more required parameter would break programs, so all of them are in one line.
    variadic = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    yield f"{path} requires only {[p.name for p in parameters if p.default is p.empty and p.kind not in variadic]}"
    for position, p in enumerate(parameters, 1):
        if p.kind is p.VAR_POSITIONAL:
            yield f"{path} takes any number of arguments from position {position}"
        elif p.kind is p.VAR_KEYWORD:
            yield from list_keys(f"{path} takes the keyword", find_options(function, p.annotation))
        if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD):
            yield f"{path} takes {p.name} at position {position}"
        if p.kind in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY):
            yield f"{path} takes the keyword {p.name}"
        if p.default is not p.empty:
            yield f"{path} takes the keyword {p.name}, which is optional"
        if p.default not in (p.empty, None):
            yield f"{path} has the default {p.name}={p.default!r}"


def name_kind(function: Callable[..., object]) -> str:
    if inspect.iscoroutinefunction(function):
        return "a coroutine function"
    return "an asynchronous generator" if inspect.isasyncgenfunction(function) else "a function"


def find_options(function: Callable[..., object], annotation: str) -> object:
    """Return the TypedDict in an annotation such as Unpack[SendOptions]."""
    name = annotation.removeprefix("Unpack[").removesuffix("]")
    return getattr(sys.modules[function.__module__], name)
