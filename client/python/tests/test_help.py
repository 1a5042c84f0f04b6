"""help() describes every option."""

import inspect
import re

import pytest
from test_released import find_options

import sealmq
import sealmq.aio
import sealmq.aio.postgres
import sealmq.postgres
import sealmq.testing

CLASSES = [sealmq.Client, sealmq.Message, sealmq.aio.Client, sealmq.aio.Message]
FUNCTIONS = [
    sealmq.connect,
    sealmq.aio.connect,
    sealmq.Outgoing.__init__,
    sealmq.Handler.__init__,
    sealmq.testing.Cluster.connect,
    *(f for module in (sealmq.postgres, sealmq.aio.postgres) for f in (module.send, module.handle_once)),
    *(f for cls in CLASSES for name, f in vars(cls).items() if inspect.isfunction(f) and not name.startswith("_")),
]


def list_options(function):
    for parameter in inspect.signature(function).parameters.values():
        if parameter.kind is parameter.VAR_KEYWORD:
            yield from find_options(function, parameter.annotation).__annotations__


@pytest.mark.parametrize("function", FUNCTIONS, ids=lambda function: f"{function.__module__}.{function.__qualname__}")
def test_help_describes_each_option(function):
    assert [name for name in list_options(function) if not re.search(rf"\n    {name}:\s+\S", function.__doc__)] == []


@pytest.mark.parametrize("function", FUNCTIONS, ids=lambda function: f"{function.__module__}.{function.__qualname__}")
def test_help_names_each_keyword_argument(function):
    names = [p.name for p in inspect.signature(function).parameters.values() if p.kind is p.KEYWORD_ONLY]
    assert [name for name in names if not re.search(rf"\b{name}\b", function.__doc__)] == []
