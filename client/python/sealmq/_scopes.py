"""What surrounds each call of a handler: a Flask application context, and the application's hook."""

from __future__ import annotations

import sys
import threading
import weakref
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager, nullcontext
from typing import Any

NO_SCOPE = nullcontext()


class MisuseError(TypeError):
    """The handler or the hook cannot work with any message. It ends the worker, and counts no failure."""


class FlaskScope:
    """Gives each job a new application context, if jobs could otherwise share the one in which `work` was called.

    Flask-SQLAlchemy has one session for each context, so the rollback of one job would undo the work of another.
    """

    _running: weakref.WeakSet[FlaskScope] = weakref.WeakSet()
    _lock = threading.Lock()

    def __init__(self, concurrency: int) -> None:
        flask: Any = sys.modules.get("flask")
        self._can_overlap = False
        if not (hasattr(flask, "has_app_context") and flask.has_app_context()):
            return
        self._app = flask.current_app._get_current_object()
        self._callers_g = flask.g._get_current_object()
        self._entries = dict(vars(self._callers_g))
        self._can_overlap = concurrency > 1
        with self._lock:
            for other in self._running:
                if other._callers_g is self._callers_g:
                    self._can_overlap = other._can_overlap = True
            self._running.add(self)

    def close(self) -> None:
        """Note that the worker has ended."""
        if self in self._running:
            with self._lock:
                self._running.discard(self)

    def surround_job(self) -> AbstractContextManager[None]:
        return self._push_context() if self._can_overlap else NO_SCOPE

    @contextmanager
    def _push_context(self) -> Iterator[None]:
        context = self._app.app_context()
        own = vars(context.g)
        own.update(self._entries)
        with context:
            try:
                yield
            finally:  # The teardown would close what belongs to the caller.
                for name, value in self._entries.items():
                    if name in own and own[name] is value:
                        del own[name]


class Hook:
    """The context manager that `around` has returned for a job.

    It cannot swallow the handler's exception. A hook that only reports errors would acknowledge every failed job.
    """

    def __init__(self, manager: Any) -> None:
        self._manager = manager

    def __enter__(self) -> None:
        if not isinstance(self._manager, AbstractContextManager):
            raise MisuseError("around must return a context manager. An async one needs sealmq.aio.connect")
        self._manager.__enter__()

    def __exit__(self, *raised: object) -> None:
        self._manager.__exit__(*raised)

    async def __aenter__(self) -> None:
        if isinstance(self._manager, AbstractAsyncContextManager):
            await self._manager.__aenter__()
        else:
            self.__enter__()

    async def __aexit__(self, *raised: Any) -> None:
        if isinstance(self._manager, AbstractAsyncContextManager):
            await self._manager.__aexit__(*raised)
        else:
            self.__exit__(*raised)
