"""help() and the reference describe every option."""

import inspect
import re
from pathlib import Path

import pytest
from test_released import find_options

import sealmq
import sealmq.aio
import sealmq.aio.postgres
import sealmq.postgres
import sealmq.testing

DOCS = Path(__file__).parents[3] / "docs" / "reference"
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


def test_the_reference_lists_each_option():
    page, settings = ((DOCS / name).read_text() for name in ("python.md", "settings.md"))
    missing = set()
    for function in FUNCTIONS:
        parameters = inspect.signature(function).parameters.values()
        missing |= {p.name for p in parameters if p.kind is p.KEYWORD_ONLY and f"`{p.name}`" not in page}
        for name in list_options(function):
            is_setting = function.__name__ == "ensure_mailbox" and f"`{name.replace('_', '-')}`" in settings
            if not is_setting and f"`{name}`" not in page:
                missing.add(name)
    assert missing - {"owns", "sends"} == set()
