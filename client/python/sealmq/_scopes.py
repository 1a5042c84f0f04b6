"""What surrounds each call of a handler: Flask's context, Django's cache clients, and the application's hook."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, contextmanager, nullcontext, suppress
from typing import Any

NO_SCOPE = nullcontext()


class MisuseError(TypeError):
    """The handler or the hook cannot work with any message. It ends the worker, and counts no failure."""


class FlaskScope:
    """Gives each job a new application context, if `work` was called in one.

    Flask-SQLAlchemy has one session for each context. In a shared one, the rollback of one job would undo the work of
    another, and a job would commit what a failed one has left.
    """

    def __init__(self) -> None:
        flask: Any = sys.modules.get("flask")
        self._app: Any = None
        if hasattr(flask, "has_app_context") and flask.has_app_context():
            self._app = flask.current_app._get_current_object()
            self._entries = dict(vars(flask.g._get_current_object()))

    def surround_job(self) -> AbstractContextManager[None]:
        return NO_SCOPE if self._app is None else self._push_context()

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


class CacheScope:
    """Lends each running job its own clients for Django's caches, and keeps them for later jobs.

    Django has them in a context variable. With the copy of the caller's context, jobs would either share a client and
    get each other's answers, or each open a new connection, depending on the version of asgiref.
    """

    def __init__(self) -> None:
        self._idle: list[tuple[object, dict[str, Any]]] = []
        """Each set of clients has the settings that it was made from. A test can replace those."""

    def surround_job(self) -> AbstractContextManager[None]:
        caches = getattr(sys.modules.get("django.core.cache"), "caches", None)
        return self._lend_clients(caches) if caches and sys.modules["django.conf"].settings.configured else NO_SCOPE

    def close(self) -> None:
        while self._idle:
            for client in self._idle.pop()[1].values():
                with suppress(Exception):
                    client.close()

    @contextmanager
    def _lend_clients(self, caches: Any) -> Iterator[None]:
        settings, clients = caches.settings, {}
        with suppress(IndexError):
            former_settings, former = self._idle.pop()
            clients = former if former_settings is settings else {}
        for alias in settings:
            with suppress(Exception):  # Only a job that uses this cache must get the error.
                if alias not in clients:
                    clients[alias] = caches.create_connection(alias)
                caches[alias] = clients[alias]
        try:
            yield
        except asyncio.CancelledError:
            clients = {}  # A thread of the job may still be using them.
            raise
        finally:
            self._idle.append((settings, clients))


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
