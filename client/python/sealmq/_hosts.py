"""Finds out whether this process belongs to pytest or to a web server.

A worker's program may import either without running it, and a child process inherits their variables. So this looks
for their code at work.
"""

from __future__ import annotations

import gc
import sys
from collections.abc import Iterator
from types import CoroutineType, FrameType

_SERVERS = (
    *("aiohttp.web", "cheroot", "daphne", "django.core.servers", "granian", "gunicorn", "hypercorn", "sanic"),
    *("uvicorn", "waitress", "werkzeug.serving"),
)
_EMBEDDING_SERVERS = ("mod_wsgi", "uwsgi")
"""These modules exist only inside their servers, which are not written in Python."""
_PASSIVE_SERVERS = {"aiohttp.web_runner": "BaseRunner", "tornado.httpserver": "HTTPServer"}
"""The objects of these classes serve in the callbacks of an event loop, without a task."""


def find_host() -> str | None:
    """Return what else runs in this process, as words for an error, or None."""
    modules = {f"{frame.f_globals.get('__name__')}." for frame in _list_frames()}
    if any(module.startswith("_pytest.") for module in modules):
        return "pytest"
    prefixes = tuple(f"{server}." for server in _SERVERS)
    is_embedded = any(name in sys.modules for name in _EMBEDDING_SERVERS)
    if is_embedded or any(module.startswith(prefixes) for module in modules) or _has_passive_server():
        return "a web server"
    return None


def _list_frames() -> Iterator[FrameType]:
    """Yield the frames of all threads and coroutines."""
    for top in sys._current_frames().values():
        frame: FrameType | None = top
        # A fork of multiprocessing keeps its parent's older frames, but never returns to them.
        while frame and frame.f_globals.get("__name__") != "multiprocessing.process":
            yield frame
            frame = frame.f_back
    for candidate in gc.get_objects():
        if type(candidate) is CoroutineType and (waiting := candidate.cr_frame):
            yield waiting


def _has_passive_server() -> bool:
    found = (getattr(sys.modules.get(module), name, None) for module, name in _PASSIVE_SERVERS.items())
    classes = tuple(filter(None, found))
    # Unlike isinstance, this does not evaluate lazy objects.
    return bool(classes) and any(issubclass(type(candidate), classes) for candidate in gc.get_objects())
