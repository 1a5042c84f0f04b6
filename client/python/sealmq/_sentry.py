"""Gives each job its own scope of Sentry, if the application has loaded that."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any


class SentryScope:
    """The scope of one job. Without it, jobs would share their users, tags and breadcrumbs.

    It reports the job's failure once, also if the handler, a hook or a log record has reported it too.
    """

    def __init__(self) -> None:
        self._sentry: Any = sys.modules.get("sentry_sdk")
        self._is_loaded = hasattr(self._sentry, "isolation_scope")
        self._has_failed = False
        self._reported: list[BaseException] = []

    @contextmanager
    def surround_job(self) -> Iterator[None]:
        if not self._is_loaded:
            yield
            return
        with self._sentry.isolation_scope() as scope:
            scope.add_event_processor(self._filter_event)
            yield

    def report_failure(self, error: BaseException) -> None:
        if not self._is_loaded:
            return
        self._has_failed = True
        if not any(error is reported for reported in self._reported):
            with suppress(Exception):
                self._sentry.capture_exception(error)

    def _filter_event(self, event: dict[str, Any], hint: dict[str, Any]) -> dict[str, Any] | None:
        if self._has_failed and event.get("logger") == "sealmq":  # This is the log record of the same failure.
            return None
        if raised := hint.get("exc_info"):
            self._reported.append(raised[1])
        if not self._sentry.get_client().options.get("send_default_pii"):
            _remove_variables(event)
        return event


def _remove_variables(event: dict[str, Any]) -> None:
    """Remove the local variables from the stacks of a report. Those of a handler hold decrypted bodies."""
    parts = [event, *(part for kind in ("exception", "threads") for part in event.get(kind, {}).get("values", ()))]
    for part in parts:
        for frame in (part.get("stacktrace") or {}).get("frames", ()):
            frame.pop("vars", None)
