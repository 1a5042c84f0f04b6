"""Starts the worker again when its code changes, as runserver does."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager

from django.utils.autoreload import StatReloader


@contextmanager
def reloading_on_change() -> Iterator[threading.Event]:
    """Yield the worker's event for a stop, and replace the process after that. Django's reloader would kill jobs."""
    has_changed, has_ended = threading.Event(), threading.Event()
    reloader = StatReloader()
    times = dict(reloader.snapshot_files())

    def watch_files() -> None:
        while not has_ended.wait(reloader.SLEEP_TIME):
            if any(times.setdefault(path, time) != time for path, time in reloader.snapshot_files()):
                has_changed.set()
                return

    threading.Thread(target=watch_files, name="sealmq-reloader", daemon=True).start()
    try:
        yield has_changed
    finally:
        has_ended.set()
    if has_changed.is_set():
        sys.stdout.flush()
        os.execv(sys.executable, sys.orig_argv)
