"""Runs the relay as a child of the worker. No failure of the relay stops a job."""

from __future__ import annotations

import logging
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

from django.core.exceptions import ImproperlyConfigured

from .._errors import SealMQError
from .._forks import keep_from_forks
from .._program import find_program
from ._address import build_relay_environment
from ._settings import read_settings

_log = logging.getLogger("sealmq")

_MAX_CONNECTIONS = 2
_MIN_PAUSE, _MAX_PAUSE = 1.0, 30.0
_STOP_SECONDS = 8.0
"""The relay gives its last batches five seconds."""


@contextmanager
def running_relay() -> Iterator[None]:
    """The relay stops when its standard input closes, so also if this process is killed."""
    ours, theirs = socket.socketpair()
    keep_from_forks(ours)
    supervisor = _Supervisor(theirs)
    thread = threading.Thread(target=supervisor.run, name="sealmq-relay", daemon=True)
    with ours, theirs:
        thread.start()
        try:
            yield
        finally:
            supervisor.is_stopping.set()
            ours.close()
            thread.join(_STOP_SECONDS)
            if process := supervisor.process:
                process.kill()


class _Supervisor:
    def __init__(self, lifeline: socket.socket) -> None:
        self._lifeline = lifeline
        self.is_stopping = threading.Event()
        self.process: subprocess.Popen[bytes] | None = None

    def run(self) -> None:
        pause = _MIN_PAUSE
        while True:
            began = time.monotonic()
            cause = self._run_relay()
            if self.is_stopping.is_set():
                return
            pause = _MIN_PAUSE if time.monotonic() - began > _MAX_PAUSE else pause
            _log.error(
                "the worker's relay %s. It is started again in %gs, and new tasks wait for a relay", cause, pause
            )
            if self.is_stopping.wait(pause):
                return
            pause = min(2 * pause, _MAX_PAUSE)

    def _run_relay(self) -> str:
        """Return why it has ended. It writes its own log to standard error."""
        try:
            self.process = subprocess.Popen(
                [find_program(None), "outbox", "relay", "--embedded", f"--schema={read_settings().schema}"],
                env=build_relay_environment(_MAX_CONNECTIONS),
                stdin=self._lifeline.fileno(),
                stdout=subprocess.DEVNULL,
                start_new_session=True,  # After Ctrl-C, it still sends what the last jobs enqueue.
            )
        except (ImproperlyConfigured, OSError, SealMQError) as error:
            return f"cannot start: {error}"
        return f"has exited with {self.process.wait()}"
