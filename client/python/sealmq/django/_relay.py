"""Runs the relay as a child of the worker. No failure of the relay stops a job."""

from __future__ import annotations

import logging
import re
import socket
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from django.core.exceptions import ImproperlyConfigured

from .._errors import SealMQError, make_config_error
from .._forks import keep_from_forks
from .._program import find_program
from ._address import build_relay_environment
from ._settings import read_settings

_log = logging.getLogger("sealmq")

FORMER_CREDENTIALS_HINT = "Name that service's credentials file, or id/you/identity.key in the directory of sealmq dev"

_MAX_CONNECTIONS = 2
_MIN_PAUSE, _MAX_PAUSE = 1.0, 30.0
_STOP_SECONDS = 8.0
"""The relay gives its last batches five seconds."""


def check_former_credentials(paths: Sequence[str]) -> None:
    """Raise ConfigError for a file that would keep the relay from starting. Without input, a relay stops at once."""
    with suppress(ImproperlyConfigured, OSError):  # The supervisor reports the relay's other troubles.
        options: Any = {"env": build_relay_environment(_MAX_CONNECTIONS), "capture_output": True, "text": True}
        errors = subprocess.run(_build_command(paths), stdin=subprocess.DEVNULL, **options).stderr
        if refusal := re.search("--former-credentials: .*", errors):
            raise make_config_error(refusal[0], FORMER_CREDENTIALS_HINT)


def _build_command(former_credentials: Sequence[str]) -> list[str]:
    flags = [f"--schema={read_settings().schema}", *(f"--former-credentials={path}" for path in former_credentials)]
    return [find_program(None), "outbox", "relay", "--embedded", *flags]


@contextmanager
def running_relay(former_credentials: Sequence[str]) -> Iterator[None]:
    """The relay stops when its standard input closes, so also if this process is killed."""
    ours, theirs = socket.socketpair()
    keep_from_forks(ours)
    supervisor = _Supervisor(theirs, former_credentials)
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
    def __init__(self, lifeline: socket.socket, former_credentials: Sequence[str]) -> None:
        self._lifeline = lifeline
        self._former_credentials = former_credentials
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
                _build_command(self._former_credentials),
                env=build_relay_environment(_MAX_CONNECTIONS),
                stdin=self._lifeline.fileno(),
                stdout=subprocess.DEVNULL,
                start_new_session=True,  # After Ctrl-C, it still sends what the last jobs enqueue.
            )
        except (ImproperlyConfigured, OSError, SealMQError) as error:
            return f"cannot start: {error}"
        return f"has exited with {self.process.wait()}"
